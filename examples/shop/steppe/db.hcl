job "db" {
  group "db" {
    volume "data" {
      type        = "host"
      source      = "shop_data"
      create      = true
      access_mode = "single-node-single-writer"
    }

    update { min_healthy_time = "1s" }

    task "postgres" {
      driver = "docker"
      config { image = "postgres:17" }

      volume_mount {
        volume      = "data"
        destination = "/var/lib/postgresql/data"
      }

      template {
        data        = "POSTGRES_PASSWORD={{ key \"nomad/jobs/db/password\" | toJSON }}"
        destination = "secrets/env"
        env         = true
      }

      service {
        name         = "db"
        port         = 5432
        virtual_port = 5432
        check {
          type     = "script"
          command  = "pg_isready"
          args     = ["-h", "localhost", "-U", "postgres"]
          interval = "5s"
          timeout  = "5s"
        }
      }
    }
  }
}
