# What the scripts that run on a Debian server share. They source it.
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

# load_busybox loads the image "busybox", which has the program of the package busybox-static, and what else is in ./layer.
load_busybox() {
  install -D "$(command -v busybox)" layer/bin/busybox
  tar -C layer -cf layer.tar .
  printf '{"architecture": "amd64", "os": "linux", "config": {"Env": ["PATH=/bin"]}, "rootfs": {"type": "layers", "diff_ids": ["sha256:%s"]}}' \
    "$(sha256sum layer.tar | cut -d' ' -f1)" >config.json
  echo '[{"Config": "config.json", "RepoTags": ["busybox:latest"], "Layers": ["layer.tar"]}]' >manifest.json
  tar -cf image.tar config.json manifest.json layer.tar
  eventually steppe image load image.tar
}

second() { nsenter --net=/run/netns/second "$@"; }

# second_node [OPTION OF INIT...] makes a cluster of this machine and a node "second", which runs in a network namespace.
second_node() {
  ip netns add second
  ip link add second type veth peer name eth0 netns second
  ip addr add 192.0.2.1/24 dev second
  ip link set second up
  second sh -ec 'ip addr add 192.0.2.2/24 dev eth0; ip link set eth0 up; ip link set lo up; ip route add default via 192.0.2.1'
  steppe init -advertise 192.0.2.1 "$@" >init.out
  second steppe join -no-start -name second -config-dir /etc/second -data-dir /var/lib/second 192.0.2.1 "$(grep -om 1 'steppe-client-\S*' init.out)"
  second setsid -f steppe agent -config /etc/second >second.log 2>&1
  eventually steppe network status second
}
