#!/usr/bin/env bash
# Runs csi-sanity, the CSI community's conformance tests, against the test plugin. It needs root.
set -euo pipefail
cd "$(dirname "$0")"
tmp=$(mktemp -d)
trap 'rm -rf --one-file-system "$tmp"' EXIT
GOBIN=$tmp go install github.com/kubernetes-csi/csi-test/v5/cmd/csi-sanity@v5.6.0
CGO_ENABLED=0 go build -o "$tmp/csiplugin" .

# sanity ACCESS_TYPE PLUGIN_FLAG...: the namespaces end the plugin and its mounts.
sanity() {
  echo "csi-sanity: $*"
  # shellcheck disable=SC2016 # the inner shell expands these
  unshare --net --pid --kill-child --mount-proc bash -ec '
    dir=$(mktemp -d -p "$0")
    export CSI_ENDPOINT=unix://$dir/csi.sock
    "$0/csiplugin" -root "$dir/root" "${@:2}" &
    "$0/csi-sanity" -csi.endpoint "$CSI_ENDPOINT" -csi.mountdir "$dir/mount" -csi.stagingdir "$dir/staging" -csi.testvolumeaccesstype "$1" \
      -csi.testvolumesize $((16 << 20)) -csi.testvolumeexpandsize $((32 << 20)) -csi.testnodevolumeattachlimit -ginkgo.no-color
  ' "$tmp" "$@" >"$tmp/log" 2>&1 || { cat "$tmp/log"; return 1; }
  grep Passed "$tmp/log"
}
sanity mount -zone a -max-volumes 3
sanity block
sanity mount -attach=false -stage=false
