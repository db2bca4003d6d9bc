service {
  name = "gateway"
  address = "192.0.2.10"
  port = 443
  tagged_addresses {
    lan = { address = "192.0.2.10", port = 443 }
    wan {
      address = "198.51.100.7"
      port = 8443
    }
  }
}
