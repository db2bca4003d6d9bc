# Public API, behind Traefik.
service {
  name = "api"
  id   = "api-1"
  port = 8080
  tags = [
    "traefik.enable=true", // read by Traefik
    "traefik.http.routers.api.rule=Host(`api.example.com`) && Path(\"/v1\")",
  ]
  meta = {
    version = "2.4.1"
    "git-ref" = "main"
  }
  check {
    id       = "api-ready"
    name     = "API is ready"
    http     = "http://localhost:@OPEN@/200"
    interval = "1s"
  }
}
