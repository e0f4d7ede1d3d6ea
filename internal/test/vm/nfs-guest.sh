#!/usr/bin/env bash
# Runs on the server of nfs.sh, which is also its own NFS server.
. ./common-guest.sh
server=10.0.2.15

# run JOB VOLUME COUNT SCRIPT [ATTRIBUTE]: containers that find the volume at /data. ATTRIBUTE goes into its block.
run() {
  steppe job run -detach - >/dev/null <<END
job "$1" {
  group "g" {
    count = $3
    volume "v" {
      type            = "csi"
      source          = "$2"
      access_mode     = "multi-node-multi-writer"
      attachment_mode = "file-system"
      ${5:-}
    }
    task "t" {
      driver       = "docker"
      kill_timeout = "1s"
      config {
        image        = "busybox"
        network_mode = "none"
        args         = ["busybox", "sh", "-c", "$4"]
      }
      volume_mount {
        volume      = "v"
        destination = "/data"
      }
      resources { memory = 32 }
    }
  }
}
END
}
idle='exec busybox sleep 10000'
# counts_up is a script that appends 1, 2, 3 and so on to a file of its own.
counts_up='i=0; while i=$((i+1)); do echo $i >>/data/$NOMAD_JOB_NAME-$NOMAD_ALLOC_INDEX || exit; busybox sleep 1; done'
running() { [ "$(steppe job allocs -t '{{range .}}{{.ClientStatus}}{{"\n"}}{{end}}' "$1" | grep -c running)" = "$2" ]; }
allocation() { steppe job allocs -t '{{(index . 0).ID}}' "$1"; }
has_event() { steppe alloc status "$(allocation "$1")" >events && grep -F "$2" events; }
says() { eventually has_event "$1" "$2" && grep -Fm 1 "$2" events; }
inside() { steppe alloc exec "$(allocation "$1")" busybox "${@:2}"; }
has_lines() { [ "$(wc -l <"$1")" -ge "$2" ]; }
grows() { eventually has_lines "$1" $(($(wc -l <"$1") + 2)); }
nothing_is_mounted() { ! grep -E ' nfs4? ' /proc/mounts && [ -z "$(find /var/lib/steppe/csi -mindepth 2)" ]; }
hang() { nft "add table inet hang; add chain inet hang in { type filter hook input priority 0; }; add rule inet hang in ip daddr $server tcp dport 2049 drop"; }
heal() { nft delete table inet hang; }

step "Linux $(uname -r)"
rm /sbin/mount.nfs /sbin/mount.nfs4 # the agent must do without them
install -d -m 777 /srv/{media,old,closed}
cat >/etc/exports <<END
/srv/media $server(rw,no_subtree_check)
/srv/old 127.0.0.1(rw,no_subtree_check)
/srv/closed 192.0.2.1(rw,no_subtree_check)
END
printf '[nfsd]\ngrace-time=10\n' >/etc/nfs.conf.d/grace.conf
systemctl restart nfs-server
dpkg -i steppe_*.deb
steppe init >init.out
load_busybox
if grep '^nfs ' /proc/modules; then false; fi # the agent has not loaded the client just to look

step "two tasks share an export"
steppe volume create media -nfs "$server:/srv/media"
run pair media 2 "$counts_up"
eventually running pair 2
for index in 0 1; do
  eventually has_lines /srv/media/pair-$index 1
  eventually inside pair grep -qx 1 /data/pair-$index
done
[ "$(grep -c 'nfs4 rw,nosuid,nodev.*vers=4.2' /proc/mounts)" = 2 ]
run reader media 1 "$idle" 'read_only = true'
eventually inside reader cat /data/pair-0
if inside reader touch /data/forbidden; then false; fi

step "a pod that is not root writes to a subPath, although the export squashes root"
cat >pod.yaml <<END
apiVersion: v1
kind: Pod
metadata: {name: part}
spec:
  securityContext: {runAsUser: 1000, fsGroup: 2000}
  terminationGracePeriodSeconds: 1
  volumes: [{name: share, nfs: {server: $server, path: /srv/media}}]
  containers:
    - name: t
      image: busybox
      imagePullPolicy: IfNotPresent
      command: [busybox, sh, -c, "echo written >/data/file; $idle"]
      volumeMounts: [{name: share, mountPath: /data, subPath: part}]
END
steppe apply -detach pod.yaml >/dev/null
eventually grep -qx written /srv/media/part/file
steppe job stop -purge -detach part >/dev/null

step "version 3, from a second address"
steppe volume create old -nfs localhost:/srv/old -o vers=3,proto=tcp,noatime
run old old 1 "$counts_up"
eventually has_lines /srv/old/old-0 1
grep 'noatime,vers=3' /proc/mounts

step "wrong exports say what is wrong"
run missing missing 1 "$idle" "create = true
nfs = \"$server:/srv/missing\""
steppe volume create closed -nfs "$server:/srv/closed" -o vers=3
run closed closed 1 "$idle"
steppe volume create mistyped -nfs "$server:/srv/media" -o hrad
run mistyped mistyped 1 "$idle"
says missing 'the server has no such export'
says closed "the server denies this machine ($server) access"
says mistyped 'the kernel refuses the mount flag hrad'
for job in missing closed mistyped; do steppe job stop -purge -detach $job >/dev/null; done

step "a server that hangs blocks only its own tasks"
hang
run late media 1 "$counts_up"
says late "the server $server is unreachable"
for restart in no yes; do
  [ $restart = no ] || timeout 60 systemctl restart steppe
  eventually steppe node status -self -stats
  timeout 120 steppe run -once -network none busybox busybox echo "vm: another job runs (agent restarted: $restart)"
  grows /srv/old/old-0
done
steppe job stop -purge -detach old >/dev/null
eventually eval '! grep vers=3 /proc/mounts'
[ ! -e /srv/media/late-0 ]

step "they go on when it answers again, and have lost nothing"
heal
eventually has_lines /srv/media/late-0 1
for index in 0 1; do
  grows /srv/media/pair-$index
  awk '$0 != NR { exit 1 }' /srv/media/pair-$index
done
for job in pair late reader; do steppe job stop -purge -detach $job >/dev/null; done
eventually nothing_is_mounted

step "a volume is unmounted although its server is dead"
run last media 1 "$idle"
eventually inside last cat /data/pair-0
hang
steppe job stop -purge -detach last >/dev/null
eventually nothing_is_mounted
journalctl -u steppe --no-pager >agent.log
grep -m 1 'unmounted by force' agent.log
eventually steppe volume deregister media
timeout 60 systemctl stop steppe
heal
[ -s /srv/media/pair-0 ]

echo "vm: all passed" >/dev/ttyS0
