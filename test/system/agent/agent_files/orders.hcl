service {
  name = "orders"
  port = 50051
  check {
    grpc = "127.0.0.1:@CLOSED@/orders.Orders"
    grpc_use_tls = false
    interval = "1s"
  }
}
