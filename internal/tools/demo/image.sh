#!/usr/bin/env bash
# image.sh STEPPE FILE: an image archive that holds the static binary STEPPE and nothing
# else, as docker save writes it. No registry and no other program is needed. ARCH is the
# binary's architecture, if that is not this machine's.
set -euo pipefail
steppe=$1 file=$2
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cp "$steppe" "$work/steppe"
tar -C "$work" --mode 755 --owner 0 --group 0 --numeric-owner --mtime @0 -cf "$work/layer.tar" steppe
case ${ARCH:-$(uname -m)} in x86_64) arch=amd64 ;; aarch64) arch=arm64 ;; *) arch=${ARCH:-$(uname -m)} ;; esac
cat >"$work/config.json" <<END
{"architecture": "$arch", "os": "linux", "config": {"Entrypoint": ["/steppe", "__welcome"], "ExposedPorts": {"80/tcp": {}}},
 "rootfs": {"type": "layers", "diff_ids": ["sha256:$(sha256sum "$work/layer.tar" | cut -d' ' -f1)"]}}
END
echo '[{"Config": "config.json", "RepoTags": ["steppe/welcome:demo"], "Layers": ["layer.tar"]}]' >"$work/manifest.json"
tar -C "$work" -cf "$file" manifest.json config.json layer.tar
