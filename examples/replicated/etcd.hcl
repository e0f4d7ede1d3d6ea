# etcd with three members on three machines. An app gets its address with: uses "etcd" {}
# It needs the cluster network: steppe network enable
variable "image" {
  default = "quay.io/coreos/etcd:v3.6.5"
}

# etcd's own image has no shell.
variable "shell_image" {
  default = "busybox:1"
}

job "etcd" {
  group "etcd" {
    count = 3

    stateful {
      ordered          = false # no member is healthy before a majority runs
      self_replicating = true
    }

    constraint {
      distinct_hosts = true
    }

    # A member that etcd has only just lost touch with cannot be replaced for some seconds.
    restart {
      delay = "5s"
      mode  = "delay"
    }

    network {
      mode = "bridge"
      port "client" { to = 2379 }
    }

    service {
      name = "etcd"
      port = "client"
      check {
        type     = "http"
        path     = "/health"
        interval = "2s"
        timeout  = "2s"
      }
    }

    volume "data" {
      source    = "etcd-data"
      create    = true
      per_alloc = true
    }

    # A replacement has the others forget its predecessor, and then joins as a new member.
    task "rejoin" {
      driver = "docker"
      lifecycle {
        hook = "prestart"
      }
      config {
        image = var.shell_image
        args = ["sh", "-ec", <<-SH
          [ "$STEPPE_REPLACEMENT" = true ] && [ ! -d /data/member ] || exit 0
          call() { wget -qO- --post-data "$2" "http://etcd:2379/v3/cluster/member/$1"; }
          peer="\"http://etcd-$NOMAD_ALLOC_INDEX:2380\""
          members=$(call list '{}')
          old=$(echo "$members" | tr '{' '\n' | grep -F "$peer" | cut -d'"' -f4)
          [ -z "$old" ] || call remove "{\"ID\": \"$old\"}"
          call add "{\"peerURLs\": [$peer]}"
        SH
        ]
      }
      volume_mount {
        volume      = "data"
        destination = "/data"
      }
      resources {
        cpu    = 20
        memory = 16
      }
    }

    task "etcd" {
      driver = "docker"
      config {
        image = var.image
      }
      env {
        ETCD_NAME                        = "etcd-${NOMAD_ALLOC_INDEX}"
        ETCD_DATA_DIR                    = "/data"
        ETCD_LISTEN_CLIENT_URLS          = "http://0.0.0.0:2379"
        ETCD_LISTEN_PEER_URLS            = "http://0.0.0.0:2380"
        ETCD_ADVERTISE_CLIENT_URLS       = "http://etcd-${NOMAD_ALLOC_INDEX}:2379"
        ETCD_INITIAL_ADVERTISE_PEER_URLS = "http://etcd-${NOMAD_ALLOC_INDEX}:2380"
        ETCD_INITIAL_CLUSTER             = "etcd-0=http://etcd-0:2380,etcd-1=http://etcd-1:2380,etcd-2=http://etcd-2:2380"
      }
      template {
        data        = "ETCD_INITIAL_CLUSTER_STATE={{ if eq (env \"STEPPE_REPLACEMENT\") \"true\" }}existing{{ else }}new{{ end }}"
        destination = "local/state.env"
        env         = true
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
