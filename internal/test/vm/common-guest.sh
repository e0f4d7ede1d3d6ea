# What server-guest.sh and nfs-guest.sh share. They source it.
set -Eeuo pipefail
trap 'echo "vm: failed at line $LINENO: $BASH_COMMAND"; steppe node status -self; steppe ps; journalctl -u steppe -n 40 --no-pager; sleep 1' ERR
exec </dev/null > >(cat) 2>&1 # on a terminal the commands would draw their progress
step() { echo "vm: ${SECONDS}s: $*"; }

# eventually COMMAND...: the emulated machine is slow, so the command has three minutes to succeed.
eventually() {
  local deadline=$((SECONDS + 180))
  until "$@" >/dev/null 2>&1; do
    [ $SECONDS -lt $deadline ] || return 1
    sleep 1
  done
}
