datacenter = "DC1"
log_level = "INFO"
enable_local_script_checks = true
skip_leave_on_interrupt = true
verify_incoming = false
node_meta {
  rack = "r12"
}
