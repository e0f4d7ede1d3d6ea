#!/usr/bin/env bash
# Sets up a stock Debian server under qemu over SSH, as ssh-guest.sh does it.
set -euo pipefail
. "$(dirname "$0")/common.sh"
debian_server ssh-guest.sh openssh-server,openssh-client,sudo,busybox-static
dpkg-deb --fsys-tarfile "$files"/steppe_*.deb | tar -xO --wildcards '*usr/bin/steppe' | install -m 755 /dev/stdin "$files/steppe"
boot_server 900
