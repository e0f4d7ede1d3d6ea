job "notes" {
  group "notes" {
    update {
      order            = "auto"
      min_healthy_time = "1s"
    }
    migrate { min_healthy_time = "1s" }
    task "notes" {
      driver = "docker"
      config {
        image   = "localhost/shop:@RELEASE@"
        command = "ledger"
      }
      env = { STEPPE_FAULTS_SITE_NAME = "@SITE@", GATE = "@GATE@" }
      service {
        name = "notes"
        port = "80"
        route { host = "notes.test" }
      }
    }
  }
}
