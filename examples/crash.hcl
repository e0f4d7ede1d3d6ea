# A program that fails. Its exit code and the end of its standard error stand in
# job run, job status, alloc status and explain.
#   steppe job run examples/crash.hcl
job "crash" {
  group "app" {
    restart {
      attempts = 1
      delay    = "2s"
    }

    task "app" {
      driver = "exec"

      config {
        command = "/bin/sh"
        args    = ["-c", "cat /etc/app.conf"]
      }

      resources {
        cpu    = 20
        memory = 16
      }
    }
  }
}
