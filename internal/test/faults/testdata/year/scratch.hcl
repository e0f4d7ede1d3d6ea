variable "node" {}

job "scratch" {
  group "scratch" {
    constraint {
      attribute = "${node.unique.name}"
      value     = var.node
    }

    update {
      min_healthy_time = "100ms"
    }

    task "scratch" {
      driver = "docker"

      config {
        image   = "localhost/scratch:1"
        command = "guest"
        args    = ["serve", "7000"]
      }
    }
  }
}
