services {
  id = "cache-a"
  name = "cache"
  port = 11211
  checks = [{ tcp = "127.0.0.1:@OPEN@", interval = "1s" }]
}
services {
  id = "cache-b"
  name = "cache"
  port = 11212
  checks = [{ tcp = "127.0.0.1:@CLOSED@", interval = "1s" }]
}
