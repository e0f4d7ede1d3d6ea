job "worker" {
  depends_on "db" { job = "db" }
  depends_on "redis" { job = "redis" }

  update { min_healthy_time = "1s" }

  task "worker" {
    driver = "docker"
    config {
      image   = "busybox"
      command = "sh"
      args = ["-c", <<-EOT
        while true; do
          echo "redis: $(printf 'PING\r\nQUIT\r\n' | nc -w 2 redis 6379 | head -1)"
          nc -w 2 db 5432 </dev/null && echo "db: reachable"
          sleep 5
        done
      EOT
      ]
    }
  }
}
