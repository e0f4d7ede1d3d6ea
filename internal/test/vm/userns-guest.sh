#!/usr/bin/env bash
# Runs on the server of userns.sh: PostgreSQL in a user namespace is backed up, moved and restored.
. ./common-guest.sh

sql() { steppe exec db psql -Atc "$1"; }
has_rows() { [ "$(sql 'select count(*) from t')" = "$1" ]; }
first_line() { steppe exec db head -n 1 "$1"; }
has_password() { [ "$(first_line /secrets/password)" = "$1" ]; }
server_pid() { pgrep -of '^postgres -c'; }
root_id() { awk '{ print $2 }' "/proc/$(server_pid)/uid_map"; }
# is_mapped DATA_DIR: the server is no user of the machine, while its files in that agent's directory have the image's owner.
is_mapped() {
  [ "$(root_id)" -gt 65535 ]
  [ "$(stat -c %u "/proc/$(server_pid)")" = $(($(root_id) + postgres)) ]
  [ "$(find "$1/host_volumes" -path '*/pg/*' -printf '%U\n' | sort -u)" = "$postgres" ]
}

step "Linux $(uname -r)"
dpkg -i steppe_*.deb
second_node
steppe doctor >doctor.out || true # the machine has no way out
grep 'userns *ok' doctor.out
eventually steppe image load images.tar
eventually steppe image load -node second images.tar

step "a rule of the namespace maps the users of an ordinary job"
printf 'name = "default"\ncapabilities { user_namespaces = true }\n' >rule.hcl
steppe namespace apply rule.hcl
if steppe run -detach -name open -network host busybox true; then false; fi
steppe var put nomad/jobs/db password=first
steppe volume create -node "$(hostname)" pgdata
steppe volume set -max-pause 60s pgdata # the machine is emulated
steppe job run -detach - <<'END'
job "db" {
  group "db" {
    volume "data" {
      type   = "host"
      source = "pgdata"
    }
    task "postgres" {
      driver       = "container"
      kill_timeout = "30s"
      config {
        image = "postgres:17"
        args  = ["sh", "-c", "exec start-postgres >/dev/stdout"]
        init  = true
      }
      template {
        data        = "{{ with nomadVar \"nomad/jobs/db\" }}{{ .password }}{{ end }}"
        destination = "secrets/password"
        perms       = "0600"
        change_mode = "noop"
      }
      volume_mount {
        volume      = "data"
        destination = "/var/lib/postgresql/data"
      }
    }
  }
}
END
eventually sql 'select 1' || sql 'select 1'
sql 'create table t as select generate_series(1, 1000)'
postgres=$(steppe exec db id -u)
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

step "without the rule, a new instance uses the same files"
printf 'name = "default"\n' >rule.hcl
steppe namespace apply rule.hcl
steppe job stop db
steppe job start -detach db
eventually has_rows 1000
[ "$(root_id)" = 0 ]

echo "vm: all passed" >/dev/ttyS0
