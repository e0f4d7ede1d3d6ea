#!/usr/bin/env bash
# Prints a file for go's -modfile with which two libraries do their set-up on first use, and not at the start of every
# process. Only the Compose converter needs them. Their changed copies are in bin/.modules. A build without this file
# behaves the same, but starts more slowly.
set -euo pipefail
cd "$(dirname "$0")/.."
go=${GO:-go}
dir=bin/.modules/$(cat go.mod go.sum packaging/lazymodules.sh | cksum | cut -d' ' -f1)

# copy MODULE NAME replaces a module by a copy in $draft/NAME.
copy() {
  "$go" mod download "$1"
  cp -R "$("$go" list -m -f '{{.Dir}}' "$1")" "$draft/$2"
  chmod -R u+w "$draft/$2"
  "$go" mod edit -replace "$1=./$dir/$2" "$draft/go.mod"
}

# edit FILE EXPRESSION changes a file of a copy with sed.
edit() {
  sed -E -i.before "$2" "$draft/$1"
  if cmp -s "$draft/$1" "$draft/$1.before"; then
    echo "lazymodules: $2 matches nothing in $1: adapt $0 to the library's new version" >&2
    exit 1
  fi
}

if [ ! -d "$dir" ]; then
  mkdir -p bin/.modules
  draft=$dir.$$
  mkdir "$draft"
  trap 'rm -rf "$draft"' EXIT
  cp go.mod go.sum "$draft"

  # It compiles the schemas of five drafts of JSON Schema. Every use of them begins with NewCompiler.
  copy github.com/santhosh-tekuri/jsonschema/v6 jsonschema
  edit jsonschema/draft.go 's/^func init\(/func compileDrafts(/'
  edit jsonschema/draft.go 's/NewCompiler\(/newCompiler(/'
  edit jsonschema/compiler.go 's/^func NewCompiler\(/func newCompiler(/'
  cat >"$draft/jsonschema/lazy.go" <<'GO'
package jsonschema

import "sync"

var draftsOnce sync.Once

func NewCompiler() *Compiler {
	draftsOnce.Do(compileDrafts)
	return newCompiler()
}
GO

  # It compiles ten large regular expressions.
  copy github.com/distribution/reference reference
  sed 's/^package lazy/package reference/' internal/lazy/lazy.go >"$draft/reference/lazy.go"
  edit reference/regexp.go 's/regexp\.MustCompile\(/Regexp(/; s/^[[:space:]]"regexp"/_ "regexp"/'
  edit reference/normalize.go 's/Regexp\./Regexp()./'
  edit reference/reference.go 's/Regexp\./Regexp()./'

  [ -d "$dir" ] || mv "$draft" "$dir" # another build may have been faster
fi
echo "$PWD/$dir/go.mod"
