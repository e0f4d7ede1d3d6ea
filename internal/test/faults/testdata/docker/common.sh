# What the cases use with both engines. NAME is the project, MACHINE and MACHINE6 are the addresses, and PORT is free.
# shellcheck disable=SC2046 # the splitting puts the output on one line
say() { label=$1; shift; printf "%s\n" "$label => $(echo $("$@" 2>/dev/null || echo no))"; }
works() { "$@" >/dev/null && echo yes; }
# see SERVICE SCRIPT prints what a script in a container prints.
see() { say "$1: $2" inside "$1" "$2"; }
await() {
  for _ in $(seq 120); do "$@" >/dev/null 2>&1 && return; sleep 0.5; done
  echo "waited in vain: $*"
}
get() { curl -gsf -m 2 "http://$1"; }
