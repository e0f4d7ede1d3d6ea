#!/usr/bin/env bash
# Runs on the server of userns.sh: PostgreSQL in a user namespace is backed up, moved and restored.
. ./common-guest.sh

sql() { steppe exec db psql -Atc "$1"; }
has_rows() { [ "$(sql 'select count(*) from t')" = "$1" ]; }
first_line() { steppe exec db busybox head -n 1 "$1"; }
has_password() { [ "$(first_line /secrets/password)" = "$1" ]; }
server_pid() { pgrep -of '^postgres -k'; }
root_id() { awk '{ print $2 }' "/proc/$(server_pid)/uid_map"; }
is_unmapped() { [ "$(root_id)" = 0 ]; }
# is_mapped DATA_DIR: the server is no user of the machine, while its files in that agent's directory have the image's owner.
is_mapped() {
  [ "$(root_id)" -gt 65535 ]
  [ "$(stat -c %u "/proc/$(server_pid)")" = $(($(root_id) + postgres)) ]
  [ "$(find "$1/host_volumes" -path '*/pg/*' -printf '%U\n' | sort -u)" = "$postgres" ]
}

step "Linux $(uname -r)"
dpkg -i steppe_*.deb
printf 'plugin "container" {\n  config {\n    volumes { enabled = true }\n  }\n}\n' >volumes.hcl
second_node -with volumes.hcl

# The image takes PostgreSQL from the machine's /usr, because the emulator would need half an hour to load a whole one.
postgres=999
install -d layer/bin layer/etc
install -d -m 1777 layer/tmp
install -d -m 700 -o $postgres layer/data
echo "postgres:x:$postgres:$postgres::/data:/bin/sh" >layer/etc/passwd
ln -s usr/lib usr/lib64 layer/
ln -s busybox layer/bin/sh
ln -s /usr/lib/postgresql/*/bin/* layer/bin/
load_busybox
eventually steppe image load -node second image.tar

step "PostgreSQL runs in a user namespace"
steppe var put nomad/jobs/db password=first
cat >db.hcl <<'END'
variable "userns" { default = true }

job "db" {
  group "db" {
    volume "data" {
      type   = "host"
      source = "pgdata"
      create = true
    }
    task "postgres" {
      driver       = "container"
      user         = "postgres"
      kill_signal  = "SIGINT"
      kill_timeout = "30s"
      env {
        PGDATA = "/data/pg"
        PGHOST = "/tmp"
      }
      config {
        image   = "busybox"
        args    = ["sh", "-c", "[ -s /data/pg/PG_VERSION ] || initdb --no-sync >/dev/stdout; exec postgres -k /tmp"]
        volumes = ["/usr:/usr:ro"]
        init    = true
        userns  = var.userns
      }
      template {
        data        = "{{ with nomadVar \"nomad/jobs/db\" }}{{ .password }}{{ end }}"
        destination = "secrets/password"
        perms       = "0600"
        change_mode = "noop"
      }
      volume_mount {
        volume      = "data"
        destination = "/data"
      }
    }
  }
}
END
steppe node eligibility -disable second
steppe job run -detach db.hcl
eventually sql 'select 1' || eventually sql 'select 1' || sql 'select 1'
sql 'create table t as select generate_series(1, 1000)'
steppe node eligibility -enable second
steppe volume set -max-pause 60s pgdata # the machine is emulated
is_mapped /var/lib/steppe
steppe logs db >db.log 2>&1
grep 'ready to accept connections' db.log

step "it reads its secret, also a new one after a restart of the agent"
has_password first
before=$(server_pid)
systemctl restart steppe
eventually steppe var put -force nomad/jobs/db password=second
eventually has_password second
[ "$(server_pid)" = "$before" ]

step "it is backed up"
steppe backup init /srv/backups >backup.out
steppe backup run
sql 'insert into t values (0)'

step "it is moved"
steppe volume move pgdata second
eventually has_rows 1001
is_mapped /var/lib/second

step "it is restored"
steppe volume restore -yes pgdata
eventually has_rows 1000
is_mapped /var/lib/second

step "without a user namespace, it uses the same files"
steppe job run -detach -var userns=false db.hcl
eventually is_unmapped
eventually has_rows 1000
steppe doctor >doctor.out || true # the machine has no way out
grep 'userns *ok' doctor.out

echo "vm: all passed" >/dev/ttyS0
