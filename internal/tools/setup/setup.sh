#!/usr/bin/env bash
# Installs what building and testing Steppe needs from the distribution's
# packages, when root or sudo allows; else prints the command. Quiet when
# nothing is missing. Arguments are further packages that the caller needs.
set -euo pipefail

PATH=$PATH:/usr/sbin:/sbin # an ordinary user's PATH lacks them
need=()
have() { command -v "$1" >/dev/null 2>&1; }
have gcc || need+=(gcc libc6-dev)
have pkg-config || need+=(pkg-config)
have ip || need+=(iproute2)
have nft || need+=(nftables)
have iptables || need+=(iptables) # the CNI program portmap runs it
[ -x /usr/lib/cni/bridge ] || need+=(containernetworking-plugins)
have curl || need+=(curl)
have busybox && ! ldd "$(command -v busybox)" >/dev/null 2>&1 || need+=(busybox-static) # the shell in the tests of builds
have pkg-config && pkg-config --exists libseccomp 2>/dev/null || need+=(libseccomp-dev)
for package in "$@"; do
  [ "$(dpkg-query -W -f '${db:Status-Status}' "$package" 2>/dev/null)" = installed ] || need+=("$package")
done

if ! have go; then
  echo "setup: Go is missing: install the version that go.mod names (see https://go.dev/dl)" >&2
  exit 1
fi
if [ ${#need[@]} -eq 0 ]; then exit 0; fi
if ! have apt-get; then
  echo "setup: missing: ${need[*]} (Debian's package names); install their equivalents and run make again" >&2
  exit 1
fi
run=()
if [ "$(id -u)" -ne 0 ]; then
  if have sudo && sudo -n true 2>/dev/null; then run=(sudo); else
    echo "setup: run this once, then make again:" >&2
    echo "  sudo apt-get update && sudo apt-get install -y ${need[*]}" >&2
    exit 1
  fi
fi
echo "setup: installing ${need[*]}"
if [[ " ${need[*]} " = *" openssh-server "* ]]; then # the tests start their own, and nobody has asked for an open port
  "${run[@]}" install -D -m 644 /dev/null /etc/ssh/sshd_not_to_be_run
  echo "setup: this machine's own SSH server stays off until you remove /etc/ssh/sshd_not_to_be_run"
fi
exec 9<"$0" && flock 9 # several tests may ask at once, and apt would refuse all but one
log=$(mktemp)
trap 'rm -f "$log"' EXIT
if ! { "${run[@]}" apt-get update -qq && "${run[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${need[@]}"; } >"$log" 2>&1 9<&-; then
  cat "$log" >&2
  echo "setup: the packages could not be installed" >&2
  exit 1
fi
