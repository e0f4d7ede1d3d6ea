#!/usr/bin/env bash
# Installs the package on a stock Debian server under qemu, and runs network-guest.sh there.
set -euo pipefail
. "$(dirname "$0")/common.sh"
debian_server network-guest.sh btrfs-progs,busybox-static,firewalld,netbase # firewalld reads /etc/protocols
systemctl -q --root "$root" disable firewalld
boot_server 1500
