# NATS with JetStream on three machines. An app gets its address with: uses "nats" {}
# Give your streams three replicas. A member that comes back empty then fetches them by itself.
# It needs the cluster network: steppe network enable
variable "image" {
  default = "nats:2"
}

job "nats" {
  group "nats" {
    count = 3

    stateful {
      ordered          = false # no member is healthy before a majority runs
      self_replicating = true
    }

    constraint {
      distinct_hosts = true
    }

    network {
      mode = "bridge"
      port "client" { to = 4222 }
      port "monitor" { to = 8222 }
    }

    service {
      name = "nats"
      port = "client"
      check {
        type     = "http"
        port     = "monitor"
        path     = "/healthz"
        interval = "2s"
        timeout  = "2s"
      }
    }

    volume "data" {
      source    = "nats-data"
      create    = true
      per_alloc = true
    }

    task "nats" {
      driver = "docker"
      config {
        image = var.image
        args = [
          "--server_name", "nats-${NOMAD_ALLOC_INDEX}", "--http_port", "8222", "--jetstream", "--store_dir", "/data",
          "--cluster_name", "nats", "--cluster", "nats://0.0.0.0:6222", "--routes", "nats://nats-0:6222,nats://nats-1:6222,nats://nats-2:6222",
        ]
      }
      volume_mount {
        volume      = "data"
        destination = "/data"
      }
      resources {
        cpu    = 100
        memory = 256
      }
    }
  }
}
