# Does the part of an order that concerns a member's files. Further arguments are the hook that sets the passwords.
set -e
run=$1 action=$2 token=$3 version=$4 slot=$5 waits=$6
shift 6

# Refuse an order for an earlier start of the container, or one that is older than an accepted one. Leaders of 0.4.0 take the same lock.
exec 9>>"$run/lock"
flock 9
read -r own <"$run/token"
read -r obeyed <"$run/version"
read -r state <"$run/state"
[ "$own" = "$token" ] && [ "$obeyed" -le "$version" ] || { echo 'the order is out of date' >&2; exit 1; }
echo "$version" >"$run/version"

unlock() { exec 9>&-; }
pass() { [ "$state" != waiting ] || { echo "$1" >"$run/state"; echo "$2 $slot" >"$run/orders"; }; }
reload() { read -r server <"$PGDATA/postmaster.pid" && kill -HUP "$server"; }

case $action in
  lead | join)
    [ "$action" = lead ] || [ "$state" != waiting ]
    # This lets commits go on. It comes first, because the rest needs room on the disk.
    echo "synchronous_standby_names = '$waits'" >"$run/role.new"
    chmod 644 "$run/role.new"
    mv "$run/role.new" "$run/role.conf"
    pass starting lead
    [ "$state" != waiting ] || exit 0
    unlock
    reload
    rule='host replication postgres all md5'
    grep -qx "$rule" "$PGDATA/pg_hba.conf" || { printf '\n%s\n' "$rule" >>"$PGDATA/pg_hba.conf"; sync "$PGDATA/pg_hba.conf"; }
    [ ! -e "$PGDATA/standby.signal" ] || rm -f "$run/ready"
    stat -f -c '%a %b %S' "$PGDATA"
    ;;
  prepare)
    unlock
    "$@"
    : >"$run/ready"
    ;;
  copy) pass copying copy ;;
  follow) pass starting follow ;;
  approve) : >"$run/ready" ;;
  mirror)
    unlock
    rm -rf "$PGDATA/steppe-settings"
    mkdir "$PGDATA/steppe-settings"
    cd "$PGDATA/steppe-settings"
    tar xf - postgresql.auto.conf pg_hba.conf
    touch postgresql.auto.conf # its time tells the node whether the server has started with it
    sync postgresql.auto.conf pg_hba.conf
    mv postgresql.auto.conf pg_hba.conf ..
    cd ..
    rmdir steppe-settings
    reload
    ;;
esac
