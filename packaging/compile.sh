#!/usr/bin/env bash
# compile.sh OS ARCH FILE [LINKER FLAG...]: builds steppe for a system. Linux gets the whole static binary, with a
# cross compiler where ARCH is not this machine's. macOS and Windows get the command line alone.
set -euo pipefail
cd "$(dirname "$0")/.."
export GOOS=$1 GOARCH=$2 GOFLAGS="-buildvcs=false -trimpath -gcflags=all=-dwarf=false"
export GOGC=400 GOMEMLIMIT=2GiB # the compiler otherwise spends much of its time collecting garbage
out=$3
go=${GO:-go}
version=github.com/steppe-project/steppe/internal/version
commit=$(git rev-parse --short=8 HEAD 2>/dev/null || echo unknown)
date=$(git log -1 --format=%cI 2>/dev/null || echo unknown)
ldflags="-s -w -X $version.Commit=$commit -X $version.Date=$date ${*:4}"
mkdir -p "$(dirname "$out")"

if [ "$GOOS" != linux ]; then
  CGO_ENABLED=0 exec "$go" build -ldflags "$ldflags" -o "$out" .
fi

# Packages that embed or link files are compiled again whenever the files' path changes,
# so these paths are fixed.
work=$PWD/bin/.linux-$GOARCH
mkdir -p "$work"
exec 9>"$work/lock" && flock 9 # the tests of several packages may build at once

# fetch_libraries unpacks the distribution's C libraries for GOARCH into $work, which leaves the machine's own packages and
# architectures alone. The glibc that comes with the cross compiler gets no security updates.
fetch_libraries() {
  local package apt=(apt-get -qq -o "APT::Architecture=$GOARCH" -o "APT::Architectures=$GOARCH" -o "Dir::State::Lists=$work/lists"
    -o "Dir::Cache=$work/lists" -o Dir::State::Status=/dev/null -o APT::Sandbox::User=root)
  rm -rf "$work"/{lists,sysroot,debs}
  mkdir -p "$work/lists/partial" "$work/debs"
  "${apt[@]}" update || true # a source without this architecture does no harm
  for package in $1; do
    if ! (cd "$work/debs" && { "${apt[@]}" download "$package" 2>/dev/null || "${apt[@]}" download "${package%=*}"; }); then
      echo "compile: apt's sources have no ${package%=*} for $GOARCH. Add a source that has (Ubuntu keeps arm64 in its ports archive), or leave $GOARCH out with TARGETS=..." >&2
      exit 1
    fi
  done
  for package in "$work"/debs/*.deb; do dpkg-deb -x "$package" "$work/sysroot"; done
  rm -rf "$work/lists"
  echo "$1" >"$work/fetched"
}

use_cross_compiler() {
  local triple wanted
  case $GOARCH in
    arm64) triple=aarch64-linux-gnu ;;
    amd64) triple=x86_64-linux-gnu ;;
    *) echo "compile: no cross compiler is known for $GOARCH" >&2; exit 1 ;;
  esac
  ./internal/tools/setup/setup.sh "gcc-${triple/_/-}" "libc6-dev-$GOARCH-cross"
  wanted=$(dpkg-query -W -f '${Package}=${Version} ' libc6-dev libseccomp-dev)
  [ "$(cat "$work/fetched" 2>/dev/null)" = "$wanted" ] || fetch_libraries "$wanted"
  local libraries=$work/sysroot/usr/lib/$triple
  export CC=$triple-gcc PKG_CONFIG_SYSROOT_DIR=$work/sysroot PKG_CONFIG_LIBDIR=$libraries/pkgconfig
  export PKG_CONFIG_ALLOW_SYSTEM_CFLAGS=1 PKG_CONFIG_ALLOW_SYSTEM_LIBS=1
  link+=" -B$libraries -L$libraries"
}

link=-static
if [ "$GOARCH" != "$("$go" env GOHOSTARCH)" ]; then use_cross_compiler; fi
export CGO_ENABLED=1
tags=seccomp,netgo,osusergo,runc_nocriu
ldflags+=" -linkmode external -extldflags '$link'"

# The small program that starts containers is built first, and embedded.
"$go" build -tags="$tags" -ldflags "$ldflags" -o "$work/launcher.bin" ./drivers/entry/launcher
gzip -nkf "$work/launcher.bin"
# STEPPE_OVERLAY is a further entry, with which a test plants a fault.
printf '{"Replace": {"drivers/entry/embedded/launcher.bin": "%s"%s}}\n' "$work/launcher.bin.gz" "${STEPPE_OVERLAY:+, $STEPPE_OVERLAY}" >"$work/overlay.json"
"$go" build -tags="$tags,steppe_launcher" -overlay "$work/overlay.json" -ldflags "$ldflags" -o "$out" .
