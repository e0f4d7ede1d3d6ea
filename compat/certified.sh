#!/usr/bin/env bash
# Stands for "nomad" in the tests of node identities and introduction tokens. Both need the
# cluster's authority, so steppe init prepares the data directory of the suite's agent.
set -euo pipefail
[ "$1" = agent ] || exec steppe "$@"
dir=$(dirname "$3") # agent -config FILE [-dev]
steppe init -no-start -bind 127.0.0.1 -config-dir "$dir/conf" -data-dir "$dir" > /dev/null
rm "$dir/server/acl-bootstrap-token" # the tests bootstrap by themselves
grep '^encrypt' "$dir/conf/steppe.hcl" > "$dir/key.hcl"
# A dev agent would take an empty directory.
exec steppe agent -config "$3" -config "$dir/key.hcl" -bind 127.0.0.1 ${4:+-client}
