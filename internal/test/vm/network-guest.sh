#!/usr/bin/env bash
# Runs on the server of network.sh, whose kernel has WireGuard. A second node runs in a network namespace.
. ./common-guest.sh

tunnel_of() { "$@" ip -o link | grep -o 'stwg-[0-9a-f]\{8\}'; }
is_kernel() { "$@" ip -d link show "$(tunnel_of "$@")" | grep -q wireguard; }
fetches() { [ "$(steppe exec client busybox sh -c 'busybox timeout 20 busybox wget -qO- web/busybox | busybox md5sum')" = "$(md5sum <layer/bin/busybox)" ]; }
is_dropped() { ! steppe exec client busybox timeout 3 busybox wget -qO /dev/null web/busybox; }
works() {
  eventually steppe network status || steppe network status
  eventually fetches || fetches
}

# run JOB NODE BLOCK ARGUMENTS runs busybox on a node, with a further block in its group.
run() {
  steppe job run -detach - >/dev/null <<END
job "$1" {
  constraint {
    attribute = "\${node.unique.name}"
    value     = "$2"
  }
  group "g" {
    $3
    service {
      name = "$1"
      port = "80"
    }
    task "t" {
      driver = "container"
      config {
        image   = "busybox"
        command = "busybox"
        args    = [$4]
      }
    }
  }
}
END
}
web() { run web second "$1" '"httpd", "-f", "-h", "/bin"'; }

step "Linux $(uname -r), at first without its WireGuard"
dpkg -i steppe_*.deb
echo 'install wireguard /bin/false' >/etc/modprobe.d/no-wireguard.conf
second_node
load_busybox
eventually steppe image load -node second image.tar
web ''
run client "$(hostname)" '' '"httpd", "-f", "-h", "/bin"'
works
if is_kernel env || is_kernel second; then false; fi
steppe doctor || true # it has the findings for a reader of this log

step "the kernel's WireGuard with wireguard-go"
rm /etc/modprobe.d/no-wireguard.conf
ip link del "$(tunnel_of env)"
eventually is_kernel env
works

step "the kernel's at both ends, and an agent that restarts"
second ip link del "$(tunnel_of second)"
eventually is_kernel second
works
systemctl restart steppe
works

# Only firewalld 2.2 and later keep other programs' rules out of their table. For earlier ones, a copy of the table does.
own_rules() {
  disown_rules
  nft list table inet firewalld | sed '/comment "steppe-/d; /^\sflags owner/d; 1c table inet owned { flags owner' >owned.nft
  exec {owner}> >(nft -i >/dev/null)
  echo "include \"$PWD/owned.nft\"" >&$owner
  eventually nft list table inet owned
}
disown_rules() {
  [ -z "${owner:-}" ] || exec {owner}>&-
  eventually sh -c '! nft list table inet owned'
}
fails_with() { ! "${@:2}" >said 2>&1 && grep -qe "$1" said; }
is_fetched() { steppe exec web busybox timeout 20 busybox wget -qO /dev/null client/busybox; }

step "firewalld that trusts only the bridge and the other node"
firewall-offline-cmd --zone=trusted --add-interface=steppe0
firewall-offline-cmd --zone=trusted --add-source=192.0.2.2
systemctl start firewalld
eventually firewall-cmd --state
own_rules
eventually fails_with --add-interface=stwg-+ steppe network status
eventually fails_with 'seems to keep other nodes' steppe doctor
if is_fetched; then false; fi

step "firewalld $(firewall-cmd --version) with the manual's commands"
rm /etc/firewalld/zones/trusted.xml
firewall-cmd --reload
grep -o 'firewall-cmd --permanent.*--reload' /usr/share/doc/steppe/manual/firewalls.md | sed 's,10.0.0.0/24,192.0.2.0/24,' | sh -ex
own_rules
works
eventually is_fetched
if grep 'seems to keep other nodes' <(steppe doctor || true); then false; fi

step "a policy"
web $'network_policy {\n inbound {}\n }'
eventually is_dropped
web $'network_policy {\n inbound {\n allow { job = "client" }\n }\n }'
works

step "nothing is left"
steppe uninstall -yes -force
if ip route | grep -e blackhole -e stwg; then false; fi

echo "vm: all passed" >/dev/ttyS0
