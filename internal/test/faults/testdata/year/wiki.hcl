# Every release has the same tag, so only the job's versions keep the earlier images.
job "wiki" {
  group "wiki" {
    update { min_healthy_time = "1s" }
    dynamic "volume" {
      for_each = ["data", "log"]
      labels   = [volume.value]
      content {
        type        = "host"
        source      = "wiki-${volume.value}"
        create      = true
        access_mode = "single-node-single-writer"
      }
    }
    task "wiki" {
      driver = "docker"
      config {
        image   = "localhost/wiki:latest"
        command = "ledger"
      }
      env = { STEPPE_FAULTS_SITE_NAME = "@SITE@", GATE = "@GATE@", RELEASE = "@RELEASE@" }
      template {
        data        = "PASSWORD={{with nomadVar \"nomad/jobs/wiki\"}}{{.PASSWORD}}{{end}}"
        destination = "secrets/env"
        env         = true
      }
      volume_mount {
        volume      = "data"
        destination = "/data"
      }
      volume_mount {
        volume      = "log"
        destination = "/log"
      }
      service {
        name = "wiki"
        port = "80"
        route { host = "wiki.test" }
      }
    }
  }
}
