#!/usr/bin/env bash
# make package: build.sh OS/ARCH... writes dist/. Linux gets a Debian package, an RPM package and a tarball.
# macOS and Windows get an archive of the command line. Each has a list of its components. The same commit, compilers and
# C libraries give the same files in any folder.
set -euo pipefail
cd "$(dirname "$0")/.."
umask 022
[ $# -gt 0 ] || { echo "package: name at least one target, such as linux/amd64" >&2; exit 1; }
for target in "$@"; do
  [[ $target =~ ^(linux|darwin|windows)/(amd64|arm64)$ ]] ||
    { echo "package: $target is no target: join linux, darwin or windows and amd64 or arm64 with a slash" >&2; exit 1; }
done
go=${GO:-go}
version=${STEPPE_VERSION:-$(./bin/steppe version | sed -n '1s/^Steppe v//p')}
export SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || echo 0)}
mkdir -p "${DIST:=dist}"
dist=$(realpath "$DIST")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
root=$work/steppe-$version

# compile OS ARCH FILE also writes the list of components, which fails if one of them has no licence notice.
compile() {
  local libraries=()
  # Go's build ID depends on the folder of the checkout.
  ./packaging/compile.sh "$@" -buildid= -X "github.com/steppe-project/steppe/internal/version.Number=$version"
  [ "$1" != linux ] || mapfile -t libraries < <(./packaging/libraries.sh "$2")
  "$go" run ./internal/tools/notices -sbom "$3" -version "$version" "${libraries[@]}" >"$dist/steppe-$version-$1-$2.cdx.json"
}

# A tarball has nothing in /etc and /var, where tar would replace a cluster's configuration, or a link to its data.
tarball() {
  tar -C "$work" --sort=name --mtime="@$SOURCE_DATE_EPOCH" --owner=0 --group=0 --numeric-owner --exclude="steppe-$version/etc" \
    -czf "$dist/steppe-$version-$1-$2.tar.gz" "steppe-$version"
}

# package ARCH FORMAT FILE
package() {
  ROOT=$root ARCH=$1 VERSION=$version MAINTAINER=${MAINTAINER:-The Steppe project} \
    "$("$go" -C packaging/tools tool -n nfpm)" package --config packaging/nfpm.yaml --packager "$2" --target "$dist/$3" >/dev/null
}

# copy FROM TO leaves out what git ignores, such as somebody's .env beside an example.
copy() {
  cp -r "$1/." "$2/"
  [ ! -e .git ] || git -C "$1" ls-files -z --others --ignored --exclude-standard --directory | (cd "$2" && xargs -0 rm -rf --)
}

linux() {
  local arch=$1 doc=$root/usr/share/doc/steppe
  compile linux "$arch" "$root/usr/bin/steppe"
  install -D -m 644 packaging/steppe.service "$root/usr/lib/systemd/system/steppe.service"
  install -D -m 640 packaging/steppe.hcl "$root/etc/steppe.d/steppe.hcl"
  install -D -m 644 LICENSE "$doc/copyright"
  gzip -dc packaging/notices_gen.txt.gz | install -m 644 /dev/stdin "$doc/NOTICES.txt"
  install -d "$doc/demo" "$doc/examples" "$doc/manual" "$root/usr/share/bash-completion/completions"
  install -m 755 internal/tools/demo/demo.sh internal/tools/demo/image.sh "$doc/demo/"
  copy examples "$doc/examples"
  find "$doc/examples" -name '*.go' -delete
  copy website/docs "$doc/manual"
  chmod -R u=rwX,go=rX "$doc" # the checkout's modes depend on somebody's umask
  ./bin/steppe completion bash >"$root/usr/share/bash-completion/completions/steppe"
  find "$root" -exec touch -d "@$SOURCE_DATE_EPOCH" {} +
  tarball linux "$arch"
  package "$arch" deb "steppe_${version}_$arch.deb"
  package "$arch" rpm "steppe-$version.$(sed 's/amd64/x86_64/; s/arm64/aarch64/' <<<"$arch").rpm"
}

# command_line OS ARCH FILE
command_line() {
  compile "$1" "$2" "$root/$3"
  install -m 644 LICENSE "$root/"
  gzip -dc packaging/notices_gen.txt.gz | install -m 644 /dev/stdin "$root/NOTICES.txt"
}

darwin() {
  command_line darwin "$1" steppe
  tarball darwin "$1"
}

windows() {
  local archive=$dist/steppe-$version-windows-$1.zip
  command -v zip >/dev/null || ./internal/tools/setup/setup.sh zip
  command_line windows "$1" steppe.exe
  touch -d "@$SOURCE_DATE_EPOCH" "$root"/*
  rm -f "$archive"
  TZ=UTC zip -qXj "$archive" "$root"/{LICENSE,NOTICES.txt,steppe.exe}
}

for target in "$@"; do
  "${target%/*}" "${target#*/}"
  rm -rf "$root"
done
export LC_ALL=C # for the order of the files
(cd "$dist" && sha256sum steppe[-_]"$version"[-_.]* >SHA256SUMS && du -h steppe[-_]"$version"[-_.]*)
