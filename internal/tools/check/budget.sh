#!/usr/bin/env bash
# budget.sh BINARY fails if the binary has outgrown a budget. They are fixed for each release.
set -euo pipefail
status=0

# within WHAT VALUE BUDGET
within() {
  if [ "$2" -gt "$3" ]; then
    echo "budget: $1: $2, and the budget in $0 is $3" >&2
    status=1
  fi
}

within "megabytes of the binary" $(($(stat -c %s "$1") / 1000000)) 139
within "linked modules" "$(go version -m "$1" | grep -cP '^\tdep\t')" 215
within "replaced modules" "$(go version -m "$1" | grep -cP '^\t=>\t')" 0
exit $status
