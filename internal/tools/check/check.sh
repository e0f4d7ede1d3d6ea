#!/usr/bin/env bash
# make check: style and consistency, nothing that needs a running agent.
set -euo pipefail
cd "$(dirname "$0")/../../.."
export GOGC=400 GOMEMLIMIT=6GiB # for faster tools
failed=()

# step WHAT COMMAND...: all steps run, whatever fails.
step() {
  local began=$SECONDS verdict=ok
  "${@:2}" || { verdict=FAILED; failed+=("$1"); }
  echo "check: $1: $verdict, $((SECONDS - began))s"
}

formatted() { ! git ls-files '*.go' | xargs gofmt -l | grep .; }

generated_state() {
  local files=('*_gen.go' '*_gen.json' '*_gen.txt' '*.pb.go' website/docs)
  git status --porcelain -- "${files[@]}"
  git diff -- "${files[@]}" | sha256sum
}

generated() {
  local before
  before=$(generated_state)
  go generate ./... || return
  [ "$before" = "$(generated_state)" ] || { echo "generated files were out of date: commit what go generate wrote"; return 1; }
}

# Under go vet, the results for unchanged packages come from the cache.
own_vet() { go build -o bin/vet ./internal/tools/vet && go vet -vettool="$PWD/bin/vet" ./...; }

# Files that other scripts include have no first line that names their shell (SC2148).
shell_scripts() {
  internal/tools/setup/setup.sh shellcheck &&
    git ls-files '*.sh' .ci/run | xargs shellcheck --external-sources --source-path=SCRIPTDIR --severity=warning --exclude=SC2148
}

step gofmt formatted
# No Go code calls C. With -trimpath, that analyzer looks for sources in whichever checkout filled the build cache.
step "go vet" go vet -cgocall=false ./...
step "the command line for Windows" env GOOS=windows CGO_ENABLED=0 go build -gcflags='all=-N -l -dwarf=false' -o /dev/null .
step staticcheck go tool staticcheck -checks 'all,-ST1000,-ST1003,-ST1005,-ST1016,-ST1020,-ST1021,-ST1022,-ST1023' ./...
step "steps in cmp.Or, and who judges" own_vet
step "go mod tidy" go mod tidy -diff
step "import and style rules" go test -vet=off -count=1 ./internal/tools/deptest ./internal/tools/tidy
step "the promise to released programs" go run ./internal/tools/promises
step budgets internal/tools/check/budget.sh bin/steppe
step "generated files" generated
step "the console" website/console/build.sh check
step "website/site/lib, which make docs writes" website/site/build.sh check
step workflows "$(go -C packaging/tools tool -n actionlint)" .github/workflows/*.yml
step shellcheck shell_scripts
[ ${#failed[@]} = 0 ] || { printf 'check: FAILED: %s\n' "${failed[@]}" >&2; exit 1; }
echo "check: ok"
