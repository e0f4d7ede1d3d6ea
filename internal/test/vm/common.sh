# What the scripts that boot a machine share. They source it.
cd "$(dirname "$0")/../../.." || exit 1
if [ "$(id -u)" -ne 0 ]; then
  echo "vm: building the machines' disks needs root" >&2
  exit 1
fi
work=$(mktemp -d /var/tmp/steppe-vm.XXXXXX)
trap 'rm -rf --one-file-system "$work"' EXIT
chmod 755 "$work"

# debian DIR OPTION...: a Debian system in DIR, of this machine's release and from its sources.
# Elsewhere it is the stable release, from mmdebstrap's own default. Each system is made once, and kept for a month.
debian() {
  local dir=$1 release=stable sources=() kept
  shift
  if [ "$(. /etc/os-release && echo "$ID")" = debian ]; then
    release=$(. /etc/os-release && echo "$VERSION_CODENAME")
    mapfile -t sources < <(ls /etc/apt/sources.list.d/debian.sources /etc/apt/sources.list 2>/dev/null | head -n 1)
  fi
  kept=${XDG_CACHE_HOME:-$HOME/.cache}/steppe/debian/$(sha256sum <<<"$release $*" | cut -c1-16).tar
  mkdir -p "${kept%/*}" "$dir"
  find "${kept%/*}" -type f -mtime +30 -delete
  if [ ! -e "$kept" ]; then
    unshare --mount mmdebstrap --quiet --mode=root --format=tar --dpkgopt=force-unsafe-io "$@" "$release" "$kept.$$" "${sources[@]}" >"$work/debian.log" 2>&1 ||
      { cat "$work/debian.log" >&2; return 1; }
    mv "$kept.$$" "$kept"
  fi
  tar -C "$dir" --numeric-owner --xattrs --xattrs-include='*' -xf "$kept"
}

# boot SECONDS QEMU OPTION...: runs a machine without a way out, and succeeds if it prints "vm: all passed".
boot() {
  local seconds=$1
  shift
  unshare --net timeout "$seconds" "$@" -m 2G -smp 2 -display none -monitor none -serial stdio -no-reboot </dev/null |
    stdbuf -oL tr -d '\r' | tee "$work/console" || true
  grep -aq '^vm: all passed' "$work/console"
}

# debian_server SCRIPT [PACKAGE,...]: a stock Debian server in $root, which runs SCRIPT of this folder when it has
# booted. The script starts in $files, beside Steppe's package.
debian_server() {
  ./internal/tools/setup/setup.sh qemu-system-x86 mmdebstrap e2fsprogs
  root=$work/root
  files=$root/root/files
  echo "vm: building a Debian server"
  debian "$root" --architectures=amd64 --variant=minbase --include="linux-image-cloud-amd64,systemd-sysv,udev,dbus,apparmor,curl,iproute2,nftables,procps${2:+,$2}"
  mkdir -p "$files"
  DIST=$files ./packaging/build.sh linux/amd64 >/dev/null
  rm "$files"/*.{tar.gz,rpm,json}
  cp "internal/test/vm/$1" "$files/guest.sh"
  cp internal/test/vm/common-guest.sh "$files/"

  echo server >"$root/etc/hostname"
  echo '127.0.0.1 localhost server' >"$root/etc/hosts"
  : >"$root/etc/resolv.conf"
  cat >"$root/etc/systemd/network/uplink.network" <<'END'
[Match]
Driver=virtio_net
[Network]
Address=10.0.2.15/24
Gateway=10.0.2.2
END
  cat >"$root/etc/systemd/system/acceptance.service" <<'END'
[Unit]
Wants=network-online.target
After=network-online.target
SuccessAction=poweroff-immediate
FailureAction=poweroff-immediate
[Service]
User=root
WorkingDirectory=/root/files
ExecStart=/root/files/guest.sh
StandardOutput=tty
TTYPath=/dev/ttyS0
[Install]
WantedBy=multi-user.target
END
  systemctl -q --root "$root" enable acceptance systemd-networkd
  systemctl -q --root "$root" mask serial-getty@ttyS0
}

# boot_server SECONDS: boots what debian_server has built. A further call boots the same disk again.
boot_server() {
  [ -e "$work/disk" ] || mke2fs -q -t ext4 -d "$root" "$work/disk" 8G >/dev/null
  echo "vm: booting"
  boot "$1" qemu-system-x86_64 -kernel "$root"/boot/vmlinuz-* -initrd "$root"/boot/initrd.img-* \
    -append 'root=/dev/vda rw panic=1 mitigations=off' -drive "file=$work/disk,format=raw,if=virtio,cache=unsafe" -nic user,restrict=on,model=virtio
}
