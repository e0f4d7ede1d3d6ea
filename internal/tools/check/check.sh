#!/usr/bin/env bash
# make check: style and consistency, nothing that needs a running agent.
set -euo pipefail
cd "$(dirname "$0")/../../.."
export GOGC=400 GOMEMLIMIT=6GiB # for faster tools
fail=0
say() { echo "check: $*" >&2; fail=1; }

out=$(gofmt -l $(git ls-files '*.go')) || true
[ -z "$out" ] || say "not gofmt-ed: $out"
# No Go code calls C. With -trimpath, that analyzer looks for sources in whichever checkout filled the build cache.
go vet -cgocall=false ./... || say "go vet"
GOOS=windows CGO_ENABLED=0 go build -gcflags='all=-N -l -dwarf=false' -o /dev/null . || say "the command line does not build for Windows"
go tool staticcheck -checks 'all,-ST1000,-ST1003,-ST1005,-ST1016,-ST1020,-ST1021,-ST1022,-ST1023' ./... || say "staticcheck"
go run ./internal/tools/errchain ./... || say "steps in cmp.Or"
go mod tidy -diff >/dev/null || say "go.mod is not tidy: run go mod tidy"
go test -count=1 ./internal/tools/deptest/... ./internal/tools/tidy/... || say "import or style rules"
go run ./internal/tools/promises || say "the promise to released programs"
internal/tools/check/budget.sh bin/steppe || say "budgets"
go test -run TestConvention ./command || say "conventions of the command line"
generated=('*_gen.go' '*_gen.json' '*_gen.txt' '*.pb.go' website/docs)
before=$(git status --porcelain -- "${generated[@]}" ; git diff -- "${generated[@]}" | sha256sum)
go generate ./... || say "go generate"
after=$(git status --porcelain -- "${generated[@]}" ; git diff -- "${generated[@]}" | sha256sum)
[ "$before" = "$after" ] || say "generated files were out of date: commit what go generate wrote"
website/console/build.sh check || say "the console"
website/site/build.sh check || say "website/site/lib is out of date: run make docs"
"$(go -C packaging/tools tool -n actionlint)" .github/workflows/*.yml || say "workflows"
for script in internal/tools/*/*.sh internal/test/*/*.sh bench/*.sh packaging/*.sh; do bash -n "$script" || say "shell syntax"; done
[ $fail -eq 0 ] && echo "check: ok"
exit $fail
