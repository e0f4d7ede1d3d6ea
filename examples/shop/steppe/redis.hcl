job "redis" {
  update { min_healthy_time = "1s" }

  task "redis" {
    driver = "docker"
    config { image = "redis" }

    service {
      name         = "redis"
      port         = 6379
      virtual_port = 6379
    }
  }
}
