#!/usr/bin/env bash
# Runs the tests of IPv6 on the kernel of a stock Debian server under qemu.
set -euo pipefail
. "$(dirname "$0")/common.sh"
debian_server ipv6-guest.sh iptables
static=(-ldflags '-linkmode external -extldflags "-static"')
go test -c "${static[@]}" -o "$files/" ./drivers/network/bridge ./internal/test/faults
CGO_ENABLED=0 go build -o "$files/" ./internal/test/faults/testdata/web
boot_server 1500
