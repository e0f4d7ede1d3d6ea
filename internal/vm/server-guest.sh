#!/usr/bin/env bash
# Runs on the server of server.sh: what a new user does, and what must hold afterwards.
set -Eeuo pipefail
trap 'echo "vm: failed at line $LINENO: $BASH_COMMAND"; steppe node status -self; steppe ps; journalctl -u steppe -n 40 --no-pager; sleep 1' ERR
exec </dev/null > >(cat) 2>&1 # on a terminal the commands would draw their progress
step() { echo "vm: ${SECONDS}s: $*"; }

# eventually COMMAND...: the emulated machine is slow, so the command has three minutes to succeed.
eventually() {
  local deadline=$((SECONDS + 180))
  until "$@" >/dev/null 2>&1; do
    [ $SECONDS -lt $deadline ] || return 1
    sleep 1
  done
}
sql() { steppe exec db psql -Atc "$1"; }
page_answers() { curl -fsm 5 "http://$(steppe service info -t '{{with index . 0}}{{.Address}}:{{.Port}}{{end}}' web)/" | cmp -s - "$shop/index.html"; }
data_is_there() { [ "$(sql 'select item from orders')" = tea ] && [ "$(steppe exec redis redis-cli get cart)" = full ]; }
worker_reaches_both() { steppe logs worker >worker.log && grep -q PONG worker.log && grep -q 'db: reachable' worker.log; }
started() { sql 'select pg_postmaster_start_time()'; }

step "Linux $(uname -r), $(stat -fc %T /sys/fs/cgroup)"
dpkg -i steppe_*.deb
steppe init >init.out
steppe doctor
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

echo "vm: all passed" >/dev/ttyS0
