#!/usr/bin/env bash
# make release: release.sh VERSION OS/ARCH... checks that this commit can be that version, and writes all of its files to
# dist/VERSION. A version with a suffix, such as 1.2.0-rc.1, is a candidate, which needs no section in the changelog yet.
set -euo pipefail
cd "$(dirname "$0")/.."
refuse() { echo "release: $*" >&2; exit 1; }

check() {
  local heading last
  [[ $version =~ ^(0|[1-9][0-9]*)(\.(0|[1-9][0-9]*)){2}(-[a-z]+(\.[1-9][0-9]*)?)?$ ]] ||
    refuse "give a version, as in: make release VERSION=1.2.0, or VERSION=1.2.0-rc.1 for a candidate"
  git rev-parse HEAD >/dev/null 2>&1 || refuse "this needs a git checkout: make package works without one"
  [ -z "$(git status --porcelain)" ] || refuse "the checkout has changes, which nobody else could build: commit or remove them"
  last=$(awk '!/^#/ && NF {last = $1} END {print last}' packaging/releases.txt)
  [ "$(printf '%s\n' "${version%-*}" "$last" | sort -V | tail -n 1)" != "$last" ] ||
    refuse "$last is released already (packaging/releases.txt): choose a later version"
  heading=$(grep -m 1 '^## ' CHANGELOG.md || true)
  if [[ $version != *-* || $heading != "## Unreleased" ]]; then
    [[ $heading =~ ^"## ${version%-*} - "[0-9]{4}-[0-9]{2}-[0-9]{2}$ ]] ||
      refuse "the first section of CHANGELOG.md is \"$heading\": call it \"## ${version%-*} - $(date -u +%F)\""
  fi
  awk '/^## / {sections++; next} sections == 1 && NF {found = 1} END {exit !found}' CHANGELOG.md ||
    refuse "the first section of CHANGELOG.md is empty: say what has changed"
  [[ $version = *-* ]] || grep -qF "Number = \"$version\"" internal/version/version.go ||
    refuse "set Number in internal/version/version.go to $version, so that builds from the source have it too"
  [[ $version = *-* ]] || { "${MAKE:-make}" -s runner && bin/runtests results; } ||
    refuse "the long tests have not passed on these sources: run make accept and commit packaging/accepted.json, or make a candidate"
}

# library_sources SOURCE=VERSION... gets what the LGPL demands beside a static binary: the libraries' sources, in the very
# versions that were linked.
library_sources() {
  local file apt=(apt-get -qq -o Dir::Etc::SourceList=/dev/null -o "Dir::Etc::SourceParts=$work/sources" -o "Dir::State::Lists=$work/lists"
    -o "Dir::Cache=$work/lists" -o APT::Sandbox::User=root)
  mkdir -p "$work/sources" "$work/lists/partial" "$work/libraries"
  for file in /etc/apt/sources.list /etc/apt/sources.list.d/*.{list,sources}; do
    [ ! -f "$file" ] || sed '/^deb-src /d; s/^deb /deb-src /; s/^Types:.*/Types: deb-src/' "$file" >"$work/sources/${file##*/}"
  done
  "${apt[@]}" update 2>/dev/null || true # an archive without sources does no harm
  (cd "$work/libraries" && "${apt[@]}" source --download-only "$@" >/dev/null) ||
    refuse "apt has no sources of $*: upgrade libc6-dev and libseccomp-dev to the archive's versions, and run this again"
  tar -C "$work" --sort=name --mtime=@0 --owner=0 --group=0 --numeric-owner --mode=u=rwX,go=rX \
    -cf "$DIST/steppe-$version-library-sources.tar" libraries
}

version=${1:-}
check
shift
"${MAKE:-make}" --no-print-directory build
work=$(mktemp -d)
trap 'rm -rf "$work" "$DIST"' EXIT
# Only a complete release gets its folder.
export DIST=$PWD/dist/.$version STEPPE_VERSION=$version
rm -rf "$DIST" "dist/$version"
./packaging/build.sh "$@" >/dev/null
libraries=$(for target in "$@"; do [ "${target%/*}" != linux ] || ./packaging/libraries.sh "${target#*/}"; done | sort -u)
# shellcheck disable=SC2086 # a list
[ -z "$libraries" ] || library_sources $libraries
git -c tar.umask=022 archive --prefix="steppe-$version/" -o "$DIST/steppe-$version-source.tar.gz" HEAD
gzip -dc packaging/notices_gen.txt.gz | install -m 644 /dev/stdin "$DIST/NOTICES.txt"
install -m 755 packaging/install.sh "$DIST/"
(cd "$DIST" && export LC_ALL=C && sha256sum NOTICES.txt install.sh steppe* >SHA256SUMS)
mv "$DIST" "dist/$version"
du -h "dist/$version"/*
[[ $version = *-* ]] || echo "Tag this commit as v$version, and add to packaging/releases.txt: $version $(git rev-parse HEAD)"
