service {
  name = "postgres"
  port = 5432
  enable_tag_override = true
  check {
    args = ["/bin/echo", "accepting connections"]
    interval = "1s"
    notes = <<-TEXT
    If this fails:
      read the server's log
    TEXT
  }
}
