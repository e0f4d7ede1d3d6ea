#!/usr/bin/env bash
# form.sh URL TEXT sends the form of a page as a browser does, with TEXT in its field named text, and prints the page that follows.
# Before that it sends "forged" as another site could, with the visitor's cookies and without the secret field, which must be refused.
set -euo pipefail
url=$1
browse() { curl -sS --cacert authority.pem --cookie cookies --cookie-jar cookies --proto =https "$@"; }
page=$(browse --fail-with-body "$url")
option=--data-urlencode
[[ $page != *multipart/form-data* ]] || option=--form-string
public=() secret=()
while read -r input; do
  [[ $input =~ name=\"([^\"]*)\" ]] && name=${BASH_REMATCH[1]} value=
  [[ ! $input =~ value=\"([^\"]*)\" ]] || value=${BASH_REMATCH[1]}
  if [[ $name == *token ]]; then secret+=("$option" "$name=$value"); else public+=("$option" "$name=$value"); fi
done < <(grep -o '<input [^>]*type="hidden"[^>]*>' <<<"$page")

status=$(browse -o /dev/null -w '%{http_code}' -H 'Origin: https://other.example' "${public[@]}" "$option" text=forged "$url")
[ "$status" -ge 400 ] || { echo "another site's form got the status $status" >&2; exit 1; }
browse --fail-with-body --location -H "Origin: ${url%/}" --referer "$url" "${public[@]}" "${secret[@]}" "$option" "text=$2" "$url"
