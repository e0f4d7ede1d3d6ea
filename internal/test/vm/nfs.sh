#!/usr/bin/env bash
# Installs the package and the kernel's NFS server on a stock Debian server under qemu, and runs nfs-guest.sh there.
set -euo pipefail
. "$(dirname "$0")/common.sh"
debian_server nfs-guest.sh nfs-kernel-server,busybox-static
boot_server 1500
