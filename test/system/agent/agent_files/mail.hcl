/* Outgoing mail.
   service { name = "retired" } */
"service" = {
  "name" = "mail", "port" = 25
  tags = ["caf\u00e9", "C:\\spool", "${lookup("zone")}"]
}
