job "web" {
  group "web" {
    count = 2

    network {
      port "http" { to = 80 }
    }

    service {
      name = "web"
      port = "http"
      check {
        type     = "http"
        path     = "/"
        interval = "5s"
        timeout  = "2s"
      }
    }

    update { min_healthy_time = "1s" }

    task "nginx" {
      driver = "docker"
      config {
        image   = "nginx"
        ports   = ["http"]
        volumes = ["local/html:/usr/share/nginx/html:ro"]
      }
      template {
        data        = "{{ key \"nomad/jobs/web/page\" }}"
        destination = "local/html/index.html"
        change_mode = "noop"
      }
    }
  }
}
