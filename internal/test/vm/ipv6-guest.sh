#!/usr/bin/env bash
# Runs on the server of ipv6.sh.
. ./common-guest.sh
trap - ERR # there is no agent to ask

step "Linux $(uname -r): the network plugin"
./bridge.test -test.v -test.run 'IPv6|TestServiceProtocols'

# One server is enough for an emulated machine: three would keep losing their leader.
step "a service, a route, a policy and the kernel's tunnel on machines with only IPv6"
dpkg -x steppe_*.deb package
STEPPE_BIN=$(find "$PWD/package" -type f -path '*bin/steppe') STEPPE_GUESTS=$PWD ./faults.test -test.v -test.run '^TestOnlyIPv6$'

echo "vm: all passed" >/dev/ttyS0
