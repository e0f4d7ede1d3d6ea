#!/usr/bin/env bash
# Builds the manual as a static site in dist/docs, and writes lib, the committed files of the packages in package-lock.json.
# With "check", it only compares lib with those packages. ../manual.go says why the site is made this way.
set -euo pipefail
cd "$(dirname "$0")"

if ! cmp -s package-lock.json node_modules/.installed; then
  npm ci --silent
  cp package-lock.json node_modules/.installed
fi

# The packages come without their source maps, so the references to those are left out.
join() { (cd node_modules && awk '!/^\/[\/*]# sourceMappingURL=/' "$@"); }

lib=$(mktemp -d)
trap 'rm -rf "$lib"' EXIT
join docsify/dist/docsify.min.js prismjs/components/prism-{bash,go,hcl,json,yaml}.min.js >"$lib/docsify.js"
join docsify/dist/themes/core.min.css >"$lib/docsify.css"
join minisearch/dist/es/index.js >"$lib/minisearch.js"
# The notices have the form that Vite gives those of the console. docsify's source map names the packages that it bundles.
bundled=$(grep -oP 'node_modules/\K(@[\w.-]+/)?[\w.-]+(?=/)' node_modules/docsify/dist/docsify.min.js.map)
for package in $(printf '%s\n' "$bundled" "$(node -p 'Object.keys(require("./package.json").devDependencies).join("\n")')" | LC_ALL=C sort -u); do
  node -p "const p = require('./node_modules/$package/package.json'); '\n## ' + p.name + ' - ' + p.version + ' (' + p.license + ')\n'"
  cat "node_modules/$package"/[Ll][Ii][Cc][Ee][Nn][Ss][Ee]*
done >"$lib/LICENSES.txt"

if [ "${1:-}" = check ]; then
  diff -rq "$lib" lib
  exit
fi
rm -rf lib ../../dist/docs
mkdir -p lib ../../dist/docs
cp "$lib"/* lib
cp -r ../docs/. index.html ./*.js ./*.css lib ../../dist/docs
# A static host cannot redirect, so the old name of a page gets a file that points to the new one.
while read -r old new; do
  page=${new%%#*}
  printf '# Moved\n\nThis subject is now in [%s.md](/%s.md%s).\n' "$page" "$page" "${new#"$page"}" >"../../dist/docs/$old.md"
done <../docs/moved.txt
echo "The site is in dist/docs. Any static web server can serve it, and every agent does at /docs."
