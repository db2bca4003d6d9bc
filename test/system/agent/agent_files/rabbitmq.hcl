service {
  name = "rabbitmq"
  port = 5672
  checks {
    name = "AMQP"
    tcp = "localhost:@OPEN@"
    interval = "1s"
  }
  checks {
    name = "Alarms"
    http = "http://localhost:@OPEN@/503"
    interval = "1s"
  }
}
