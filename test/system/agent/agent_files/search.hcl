service {
  name = "search"
  port = 9200
  weights { warning = 0 }
  check {
    http = "http://127.0.0.1:@OPEN@/query"
    method = "POST"
    body = "{\"size\": 0}"
    header {
      Content-Type = ["application/json"]
    }
    interval = "1s"
  }
}
