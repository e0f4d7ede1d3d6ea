#!/usr/bin/env bash
# make package: build.sh OS/ARCH... writes dist/. Linux gets a Debian package and a tarball of the
# same files. macOS and Windows get an archive of the command line. The same commit gives the same files.
set -euo pipefail
cd "$(dirname "$0")/.."
umask 022
version=$(./bin/steppe version | sed -n '1s/^Steppe v//p')
export SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || echo 0)}
dist=${DIST:-$PWD/dist}
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
root=$work/steppe-$version
mkdir -p "$dist"

tarball() {
  tar -C "$work" --sort=name --mtime="@$SOURCE_DATE_EPOCH" --owner=0 --group=0 --numeric-owner \
    -czf "$dist/steppe-$version-$1-$2.tar.gz" "steppe-$version"
}

linux() {
  local arch=$1 doc=$root/usr/share/doc/steppe
  ./packaging/compile.sh linux "$arch" "$root/usr/bin/steppe"
  install -D -m 644 packaging/steppe.service "$root/usr/lib/systemd/system/steppe.service"
  install -D -m 640 packaging/steppe.hcl "$root/etc/steppe.d/steppe.hcl"
  install -d -m 711 "$root/var/lib/steppe"
  install -D -m 644 LICENSE "$doc/copyright"
  install -d "$doc/demo" "$doc/examples" "$doc/manual" "$root/usr/share/bash-completion/completions"
  install -m 755 internal/tools/demo/demo.sh internal/tools/demo/image.sh "$doc/demo/"
  cp -r examples/. "$doc/examples/"
  find "$doc/examples" -name '*.go' -delete
  cp -r website/docs/. "$doc/manual/"
  ./bin/steppe completion bash >"$root/usr/share/bash-completion/completions/steppe"
  tarball linux "$arch"

  mkdir "$root/DEBIAN"
  install -m 755 packaging/postinst packaging/prerm packaging/postrm "$root/DEBIAN/"
  echo /etc/steppe.d/steppe.hcl >"$root/DEBIAN/conffiles"
  # Debian sorts 0.2.0~dev before 0.2.0, and 0.2.0-dev after it.
  cat >"$root/DEBIAN/control" <<END
Package: steppe
Version: ${version/-/\~}
Architecture: $arch
Maintainer: The Steppe project <steppe@localhost>
Installed-Size: $(du -sk --apparent-size "$root" | cut -f1)
Recommends: ca-certificates, btrfs-progs
Section: admin
Priority: optional
Description: workload orchestrator in one binary
 Runs containers, services, batch and system jobs on one machine or thousands.
 Reads Nomad's job files and speaks its HTTP API.
END
  dpkg-deb --root-owner-group -b "$root" "$dist/steppe_${version}_$arch.deb" >/dev/null
}

darwin() {
  ./packaging/compile.sh darwin "$1" "$root/steppe"
  install -m 644 LICENSE "$root/"
  tarball darwin "$1"
}

windows() {
  local archive=$dist/steppe-$version-windows-$1.zip
  command -v zip >/dev/null || ./internal/tools/setup/setup.sh zip
  ./packaging/compile.sh windows "$1" "$root/steppe.exe"
  install -m 644 LICENSE "$root/"
  touch -d "@$SOURCE_DATE_EPOCH" "$root"/*
  rm -f "$archive"
  TZ=UTC zip -qXj "$archive" "$root"/*
}

for target in "$@"; do
  case $target in
    linux/* | darwin/* | windows/*) "${target%/*}" "${target#*/}" ;;
    *) echo "package: $target is none of linux/ARCH, darwin/ARCH and windows/ARCH" >&2; exit 1 ;;
  esac
  rm -rf "$root"
done
(cd "$dist" && sha256sum steppe[-_]"$version"* >SHA256SUMS && du -h steppe[-_]"$version"*)
