#!/usr/bin/env bash
# make package: dist/steppe_VERSION_ARCH.deb, and a tarball of the same for other systems.
# The same commit gives the same files.
set -euo pipefail
cd "$(dirname "$0")/.."
umask 022
version=$(./bin/steppe version | sed -n '1s/^Steppe v//p')
arch=$(dpkg --print-architecture)
export SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || echo 0)}
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
root=$work/root
install -D -m 755 bin/steppe "$root/usr/bin/steppe"
install -D -m 644 packaging/steppe.service "$root/usr/lib/systemd/system/steppe.service"
install -D -m 640 packaging/steppe.hcl "$root/etc/steppe.d/steppe.hcl"
install -d -m 711 "$root/var/lib/steppe"
install -D -m 644 LICENSE "$root/usr/share/doc/steppe/copyright"
install -d "$root/usr/share/doc/steppe/demo"
install -m 755 internal/demo/demo.sh internal/demo/image.sh "$root/usr/share/doc/steppe/demo/"
install -d "$root/usr/share/doc/steppe/examples" "$root/usr/share/doc/steppe/manual"
install -m 644 examples/*.hcl "$root/usr/share/doc/steppe/examples/"
cp -r website/docs/. "$root/usr/share/doc/steppe/manual/"
install -d "$root/usr/share/bash-completion/completions"
./bin/steppe completion bash >"$root/usr/share/bash-completion/completions/steppe"

mkdir -p dist
tar -C "$root" --sort=name --mtime="@$SOURCE_DATE_EPOCH" --owner=0 --group=0 --numeric-owner \
  --transform "s,^\.,steppe-$version," -czf "dist/steppe-$version-linux-$arch.tar.gz" .

mkdir "$root/DEBIAN"
install -m 755 packaging/postinst packaging/prerm packaging/postrm "$root/DEBIAN/"
echo /etc/steppe.d/steppe.hcl >"$root/DEBIAN/conffiles"
cat >"$root/DEBIAN/control" <<END
Package: steppe
Version: $version
Architecture: $arch
Maintainer: The Steppe project <steppe@localhost>
Installed-Size: $(du -sk "$root" | cut -f1)
Section: admin
Priority: optional
Description: workload orchestrator in one binary
 Runs containers, services, batch and system jobs on one machine or thousands.
 Reads Nomad's job files and speaks its HTTP API.
END
dpkg-deb --root-owner-group -b "$root" "dist/steppe_${version}_$arch.deb" >/dev/null
ls -l dist | awk 'NR > 1 {print $5, "dist/" $9}'
