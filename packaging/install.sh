#!/bin/sh
# Installs Steppe from the address of a release, which is the folder that has its files and SHA256SUMS:
#
#   sudo sh install.sh https://example.com/steppe/1.2.0             the package for this system, or else the binary
#   sh install.sh https://example.com/steppe/1.2.0 ~/.local/bin     only the binary, into that folder
set -eu
umask 022
PATH=$PATH:/usr/sbin:/sbin # dpkg needs them, and su leaves them out
fail() { echo "install: $*" >&2; exit 1; }

fetch() {
  if command -v curl >/dev/null; then
    curl -fsSL --proto-redir "=https,${address%%:*}" -o "$work/$1" "$address/$1"
  elif command -v wget >/dev/null; then
    wget -q -O "$work/$1" "$address/$1"
  else
    fail "this needs curl or wget"
  fi || fail "cannot download $address/$1"
}

# choose sets the kind of installation, and a pattern for the name of its file.
choose() {
  system=$(uname -s | tr '[:upper:]' '[:lower:]')
  case $(uname -m) in
    x86_64 | amd64) arch=amd64 rpm_arch=x86_64 ;;
    aarch64 | arm64) arch=arm64 rpm_arch=aarch64 ;;
    *) fail "Steppe is not built for $(uname -m)" ;;
  esac
  kind=binary pattern="steppe-[0-9a-z.-]+-$system-${arch}[.]tar[.]gz"
  [ -z "$folder" ] && [ "$system" = linux ] || return 0
  # Either tool may be installed on the other's system, where it manages nothing.
  if dpkg -s dpkg >/dev/null 2>&1; then
    kind=deb pattern="steppe_[0-9a-z.-]+_${arch}[.]deb"
  elif rpm -q rpm >/dev/null 2>&1; then
    kind=rpm pattern="steppe-[0-9a-z.-]+[.]${rpm_arch}[.]rpm"
  fi
}

# rank prints the first version in a text so that versions sort as text, with a candidate before its release.
rank() {
  echo "$1" | grep -Eo '[0-9]+[.][0-9]+[.][0-9]+(-[a-z]+[.][0-9]+)?' |
    awk -F '[.-]' 'NR == 1 { printf "v%05d%05d%05d%s%05d\n", $1, $2, $3, (NF > 3 ? $4 : "zz"), $5 }'
}

# The package manager cannot be asked, because steppe upgrade may have replaced the program since.
refuse_downgrade() {
  present=$("$folder/steppe" version 2>/dev/null | head -n 1)
  printf '%s\n' "$(rank "$present")" "$(rank "$file")" | LC_ALL=C sort -c 2>/dev/null ||
    fail "$folder/steppe is $present, which is newer than $file. An older agent may not open its data: see Upgrading in the manual"
}

install_binary() {
  tar -xzf "$work/$file" -C "$work" --strip-components=1
  binary=$work/usr/bin/steppe
  [ -f "$binary" ] || binary=$work/steppe
  # A running binary cannot be written to, but it can be replaced.
  { install -m 755 "$binary" "$folder/steppe.new" && mv -f "$folder/steppe.new" "$folder/steppe"; } ||
    { rm -f "$folder/steppe.new"; fail "cannot write to $folder"; }
}

main() {
  case $#:${1:-} in
    [12]:http://?* | [12]:https://?*) address=${1%/} folder=${2:-} ;;
    *) fail "usage: sh install.sh https://ADDRESS/OF/A/RELEASE [FOLDER]" ;;
  esac
  choose
  if [ $kind = binary ]; then
    folder=${folder:-/usr/local/bin}
    { mkdir -p "$folder" && [ -w "$folder" ]; } 2>/dev/null || fail "cannot write to $folder: run this with sudo, or name another folder"
  else
    folder=/usr/bin
    [ "$(id -u)" = 0 ] || fail "the package needs root: run this with sudo, or name a folder for the binary alone"
  fi
  work=$(mktemp -d)
  trap 'rm -rf "$work"' EXIT
  trap 'exit 130' INT TERM
  fetch SHA256SUMS
  line=$(tr -d '\r' <"$work/SHA256SUMS" | grep -E "^[0-9a-f]{64} [ *]$pattern\$") || fail "$address/SHA256SUMS lists no $kind file for $system on $arch"
  [ "$(echo "$line" | wc -l)" -eq 1 ] || fail "$address has several versions: give the address of one release"
  file=${line##*[ *]}
  refuse_downgrade
  fetch "$file"
  if command -v sha256sum >/dev/null; then sum=$(sha256sum <"$work/$file"); else sum=$(shasum -a 256 <"$work/$file"); fi
  [ "${sum%% *}" = "${line%% *}" ] || fail "$file does not have the checksum in SHA256SUMS, so nothing was installed"
  case $kind in
    deb) dpkg --force-confold --refuse-downgrade --install "$work/$file" ;;
    rpm) rpm --upgrade --replacepkgs "$work/$file" ;;
    binary) install_binary ;;
  esac
  installed=$("$folder/steppe" version) || fail "$folder/steppe does not run"
  installed=$(echo "$installed" | sed -n '1s/^Steppe v//p')
  case $file in
    *[-_]"$installed"[-_.]*) echo "Steppe $installed is installed as $folder/steppe" ;;
    *) fail "$file was not installed, and $folder/steppe is still version $installed" ;;
  esac
  # shellcheck disable=SC3013 # dash, ash and bash have -ef
  found=$(command -v steppe) && [ ! "$found" -ef "$folder/steppe" ] && echo "Warning: the PATH leads to another steppe, $found" >&2
  if [ $kind = binary ] && systemctl is-active --quiet steppe 2>/dev/null; then
    echo "The agent runs its earlier binary until: sudo systemctl restart steppe"
  fi
}

# A script that was cut short on its way does nothing.
main "$@"
