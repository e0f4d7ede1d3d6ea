#!/usr/bin/env bash
# Runs the tests of the C shim under the address and undefined-behaviour sanitizers.
set -euo pipefail
cd "$(dirname "$0")/../../.."
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
chmod 1777 "$work"
# A shim has no standard error and no environment, so the options are compiled in, and reports go to files. It exits
# without freeing its memory.
cat >"$work/options.c" <<END
const char *__asan_default_options(void) { return "log_path=$work/report:detect_leaks=0"; }
const char *__ubsan_default_options(void) { return "log_path=$work/report:print_stacktrace=1"; }
END
gcc -c -o "$work/options.o" "$work/options.c"
flags="-fsanitize=address,undefined -fno-sanitize-recover=all -fno-omit-frame-pointer -g"
status=0
# TestMemory would count the sanitizer's own memory.
CGO_CFLAGS="-O1 $flags" go test -count=1 -skip '^TestMemory$' -ldflags "-linkmode external -extldflags '$flags -static-libasan -static-libubsan $work/options.o'" \
  ./drivers/shim ./drivers/shim/tasks "$@" || status=1
for report in "$work"/report.*; do
  [ ! -e "$report" ] || { cat "$report"; status=1; }
done
exit $status
