#!/usr/bin/env bash
# Runs on the server of server.sh: what a new user does, and what must hold afterwards.
. ./common-guest.sh

sql() { steppe exec db psql -Atc "$1"; }
page_answers() { curl -fsm 5 "http://$(steppe service info -t '{{with index . 0}}{{.Address}}:{{.Port}}{{end}}' web)/" | cmp -s - "$shop/index.html"; }
route_answers() { curl -fskm 10 -o /dev/null --resolve site.test:443:127.0.0.1 https://site.test/; }
data_is_there() { [ "$(sql 'select item from orders')" = tea ] && [ "$(steppe exec redis redis-cli get cart)" = full ]; }
worker_reaches_both() { steppe logs worker >worker.log && grep -q PONG worker.log && grep -q 'db: reachable' worker.log; }
has_orders() { [ "$(sql 'select item from orders')" = tea ]; }
nothing_is_left() {
  local left
  left=$(
    grep -lsaE '^(steppe|/usr/bin/steppe|/proc/self/exe|nginx|postgres|redis)' /proc/[0-9]*/cmdline || true
    nft list ruleset
    ip -o link | grep -E '^[0-9]+: st' || true
    ip route | grep -E '240\.|172\.26' || true
    grep steppe /proc/mounts || true
    find /sys/fs/cgroup -name 'nomad*'
  )
  [ -z "$left" ] || { echo "left: $left"; return 1; }
}
# fetch_as ADDRESS: asks the shop's page from the network of the container "limited".
fetch_as() { nsenter -t "$limited" -n curl -fsm 10 -o /dev/null --interface "$1" "http://$(address_of "$(pgrep -o nginx)")/"; }
address_of() { nsenter -t "$1" -n ip -4 -o addr show scope global | grep -oPm 1 'inet \K[0-9.]+'; }
started() { sql 'select pg_postmaster_start_time()'; }

step "Linux $(uname -r), $(stat -fc %T /sys/fs/cgroup)"
dpkg -i steppe_*.deb
useradd -m -G steppe member
useradd -m stranger
eventually steppe var put kept before=init
su member -c 'steppe var get kept'
if su stranger -c 'steppe var get kept' 2>denied.out; then false; fi
grep 'group steppe' denied.out
if su stranger -c 'steppe acl bootstrap'; then false; fi
if su stranger -c 'cat /etc/steppe.d/00-package.hcl'; then false; fi
packaged=$(cat /etc/steppe.d/token)
dpkg -i steppe_*.deb
[ "$(cat /etc/steppe.d/token)" = "$packaged" ]
eventually steppe var get kept
steppe init 2>&1 >init.out | tee init.err
steppe var get kept
if STEPPE_TOKEN=$packaged steppe var get kept; then false; fi
if grep -q 'has problems' init.err; then false; fi
steppe doctor | tee doctor.out
grep 'container *ok .*resolves a name, under the AppArmor label steppe-default' doctor.out
steppe image load images.tar

step "the shop"
shop=/usr/share/doc/steppe/examples/shop/compose
steppe apply "$shop"
eventually page_answers
eventually worker_reaches_both
sql "create table orders as select 'tea' as item"
steppe exec redis redis-cli set cart full
steppe exec db cat /proc/1/attr/current | grep enforce
steppe run -name limited -m 100m busybox sleep 1000
[ "$(steppe exec limited cat /sys/fs/cgroup/memory.max)" = $((100 << 20)) ]

step "the boundary of a namespace"
[ "$(steppe exec limited cat /sys/fs/cgroup/pids.max)" -le 8192 ]
cat >device.hcl <<'END'
job "device" {
  group "g" {
    task "t" {
      driver = "docker"
      config {
        image   = "busybox"
        devices = [{ host_path = "/dev/vda" }]
      }
    }
  }
}
END
steppe job plan device.hcl >plan.out || true
grep allow_devices plan.out
limited=$(pgrep -xf 'sleep 1000')
own=$(address_of "$limited")
other=${own%.*}.250
fetch_as "$own"
nsenter -t "$limited" -n ip addr add "$other/32" dev eth0
if fetch_as "$other"; then false; fi

step "usage agrees with the control groups"
. ./usage-guest.sh

step "a reservation of memory is protected"
. ./memory-guest.sh

step "a route is served without privileges, also while the agent is down"
steppe run -name site -domain site.test nginx
eventually route_answers
[ "$(ps -o uid= -p "$(pgrep -f '^steppe __ingress')" | xargs)" != 0 ]
systemctl stop steppe
route_answers
systemctl start steppe
eventually steppe route status site.test

step "a saved ruleset can be loaded again"
nft list ruleset >saved.nft
nft -c -f saved.nft

step "a restart of the unit leaves the tasks running"
before=$(started)
systemctl restart steppe
eventually data_is_there
[ "$(started)" = "$before" ]
eventually page_answers

step "the data survives a restart of the tasks"
for job in db redis web; do steppe job restart "$job"; done
eventually data_is_there
[ "$(started)" != "$before" ]
eventually page_answers

step "an upgrade of the package leaves the tasks running"
before=$(started)
dpkg -i steppe_*.deb
eventually data_is_there
[ "$(started)" = "$before" ]
route_answers

step "the last server keeps its package"
if dpkg -r steppe; then false; fi
data_is_there

step "after a reset, a restore gives the database its volume back"
steppe operator snapshot save backup.snap
steppe var key export variables.key
steppe reset -yes -force
dpkg -i steppe_*.deb # an upgrade must not start the agent again
if systemctl --quiet is-active steppe; then false; fi
nothing_is_left
steppe init >init.out
steppe operator snapshot restore -key variables.key backup.snap
steppe operator snapshot resume
eventually has_orders
eventually route_answers

step "removing the package leaves only the volumes and the key of the variables, also if the agent is dead"
systemctl stop steppe
rm -r /var/lib/steppe/server # so the removal has no cluster to protect
dpkg -r steppe
nothing_is_left
ls /var/lib/steppe
[[ $(cd /var/lib/steppe && echo *) =~ ^former-node\ host_volumes\ variables-[0-9a-f]+\.key$ ]]
find /var/lib/steppe/host_volumes -name PG_VERSION | grep -q .

echo "vm: all passed" >/dev/ttyS0
