#!/usr/bin/env bash
# Boots Debian's kernel for arm64 under qemu, and has the arm64 binary run a container there.
set -euo pipefail
. "$(dirname "$0")/common.sh"
./internal/tools/setup/setup.sh qemu-system-arm mmdebstrap kmod cpio
root=$work/root

echo "vm: building a machine for arm64"
# The packages are only unpacked, so nothing of another architecture has to run here.
debian "$work/debian" --architectures=arm64 --variant=extract --include=linux-image-cloud-arm64,busybox-static
mkdir -p "$root"/{bin,sbin,lib,etc}
cp "$(find "$work/debian" -type f -path '*bin/busybox')" "$root/bin/"
cp -r "$(find "$work/debian" -type d -path '*lib/modules')" "$root/lib/"
depmod -b "$root" "$(ls "$root/lib/modules")"
./packaging/compile.sh linux arm64 "$root/bin/steppe"
ARCH=arm64 ./internal/tools/demo/image.sh "$root/bin/steppe" "$root/welcome.tar"
cp internal/test/vm/arm64-guest.sh "$root/init"
(cd "$root" && find . | cpio --quiet -o -H newc >"$work/initrd")

echo "vm: booting"
boot 900 qemu-system-aarch64 -M virt -cpu cortex-a72 -nic none -kernel "$work"/debian/boot/vmlinuz-* -initrd "$work/initrd" -append 'quiet panic=1'
