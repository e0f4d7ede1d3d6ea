#!/usr/bin/env bash
# Runs on the server of backup.sh: backups need its cgroup v2 freezer, and volumes with a size its btrfs.
. ./common-guest.sh

# counts writes each number to the file a and then to z, so at any instant a has at most one line more.
counts='cd /data; i=$(busybox wc -l <z); while i=$((i+1)); do echo $i >>a; echo $i >>z; busybox usleep 20000; done'
run() { steppe run -detach -name "$1" -network none -v "$1:/data" busybox busybox sh -c "busybox touch /data/z; $counts" >/dev/null; }
inside() { steppe exec "$1" busybox "${@:2}"; }
lines() { wc -l <"$1"; }
counted() { inside "$1" wc -l /data/z | cut -d' ' -f1; }
has_counted() { [ "$(counted "$1")" -gt "$2" ]; }
goes_on() { eventually has_counted "$1" 0 && eventually has_counted "$1" "$(counted "$1")"; }
fill() { inside sized dd if=/dev/urandom of=/data/fill bs=1M count="$1" conv=fsync; }
is_one_instant() {
  local ahead=$(($(lines "$1/a") - $(lines "$1/z")))
  [ "$(lines "$1/z")" -gt 0 ] && [ $ahead -ge 0 ] && [ $ahead -le 1 ]
}

step "Linux $(uname -r)"
dpkg -i steppe_*.deb
steppe init >init.out
load_busybox
eventually steppe volume create plain
steppe volume create -size 300MiB sized
steppe volume set -max-pause 30s plain # the machine is emulated
for volume in plain sized; do run $volume; done
for volume in plain sized; do goes_on $volume; done

step "backups are of one instant, and the tasks go on"
steppe backup init /srv/backups >backup.out
STEPPE_BACKUP_KEY=$(grep -Em 1 '^\S{40,}$' backup.out)
export STEPPE_BACKUP_KEY
for round in 1 2 3; do
  steppe backup run | tee run.out
  if grep -i warning run.out; then false; fi
  for volume in plain sized; do
    steppe backup extract /srv/backups $volume $volume-$round
    is_one_instant $volume-$round
    goes_on $volume
  done
done
steppe backup verify

step "a restore in place brings the backup back"
for volume in plain sized; do
  inside $volume touch /data/later
  steppe volume restore -yes $volume
  goes_on $volume
  if inside $volume test -e /data/later; then false; fi
done

step "a size is enforced, and can grow"
if fill 320; then false; fi
inside sized rm /data/fill
steppe volume set -size 600MiB sized
eventually fill 320
inside sized rm /data/fill

step "both outlive their agent"
systemctl restart steppe
for volume in plain sized; do goes_on $volume; done
inside sized sh -c 'echo kept >/data/note'
eventually steppe backup run

step "the machine is wiped, and comes back from the backup"
steppe uninstall -yes -force -volumes
if grep btrfs /proc/mounts; then false; fi
steppe init -restore /srv/backups >restore.out
steppe backup resume -yes
for volume in plain sized; do goes_on $volume; done
[ "$(inside sized cat /data/note)" = kept ]
inside sized grep ' /data btrfs ' /proc/mounts

echo "vm: all passed" >/dev/ttyS0
