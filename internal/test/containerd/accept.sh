#!/usr/bin/env bash
# Tests the driver cri with the distribution's containerd and runsc: the conformance suite, and real agents with the shop.
set -euo pipefail
. "$(dirname "$0")/../vm/common.sh"
./internal/tools/setup/setup.sh containerd runsc mmdebstrap
debian "$work/shop" --architectures=amd64 --variant=essential --include=nginx-light,redis-server,postgresql,busybox
./internal/test/vm/shop-images.sh "$work/shop" "$work/images.tar"
"${GO:-go}" test ./drivers/cri -run '^TestConformance$' -count=1 -timeout 30m -containerd
"${GO:-go}" test ./internal/test/faults -run '^TestCRI' -count=1 -v -timeout 30m -containerd -shop-images "$work/images.tar"
