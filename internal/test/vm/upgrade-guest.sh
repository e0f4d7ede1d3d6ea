#!/usr/bin/env bash
# Runs at each boot of the server of upgrade.sh. It cuts the power, so it runs nowhere else.
grep -qs '/acceptance.service$' /proc/self/cgroup && [ "$PWD" = /root/files ] || exit 1
. ./common-guest.sh

upgrade() { steppe upgrade -timeout 3m "$@"; }
shows() { steppe upgrade >status.out && grep "$1" status.out; }
task() { pgrep -xf 'busybox sleep 100000'; }
processes() { task && systemctl show -p MainPID -p NRestarts steppe; }
main_runs_installed() { [ "/proc/$(systemctl show -P MainPID steppe)/exe" -ef /usr/bin/steppe ]; }
# BusyBox's dd overwrites the equals signs in its arguments.
holds() { ps -eo rss=,args= | awk -v mb="$1" '$0 ~ "bs " mb "M" && $1 > mb * 1000 { found = 1 } END { exit !found }'; }

# holder NAME MB RESOURCES starts a pod that holds that much memory.
holder() {
  cat >"$1.yaml" <<END
apiVersion: v1
kind: Pod
metadata: {name: $1}
spec:
  restartPolicy: Never
  containers:
  - name: c
    image: busybox
    imagePullPolicy: Never
    command: [busybox, sh, -c, "busybox mkfifo /p; exec 3<>/p; exec busybox dd if=/dev/zero of=/p bs=$2M count=1"]
    resources: $3
END
  steppe apply -detach "$1.yaml"
}

first_boot() {
  mkdir -p /etc/systemd/system/steppe.service.d
  printf '[Service]\nEnvironment=FAULT=/root/files/fault GOOD=/usr/bin/steppe\n' >/etc/systemd/system/steppe.service.d/faults.conf
  dpkg -i steppe_*.deb
  echo 'client { restart_grace = "5m" }' >slow.hcl
  steppe init -with slow.hcl >init.out
  load_busybox
  steppe run -name sleeper busybox busybox sleep 100000
  before=$(processes)

  step "a binary that crashes"
  printf crash >fault
  if upgrade bad/steppe 2>&1 | tee crash.out; then false; fi
  grep 'a planted fault' crash.out
  [ "$(processes)" = "$before" ]

  step "a power cut while a binary hangs"
  printf hang >fault
  sync
  upgrade bad/steppe &
  eventually pgrep -f '/\.steppe-.*/steppe agent -config /etc/steppe.d$'
  echo "vm: going down"
  sleep 1 # for the console
  echo b >/proc/sysrq-trigger
}

second_boot() {
  eventually shows 'stopped before the new binary was healthy'
  eventually task

  step "a held package survives a restart of the service, and is then installed"
  before=$(task) first=$(sha256sum /usr/bin/steppe)
  upgrade -hold next/steppe.deb
  systemctl restart steppe
  eventually shows 'on trial'
  [ "$(task)" = "$before" ]
  [[ $(dpkg-query -W steppe) != *+next ]]
  before=$(processes)
  upgrade next/steppe.deb
  [[ $(dpkg-query -Wf '${Status} ${Version}' steppe) = 'install ok installed'*+next ]]
  [ "$(processes)" = "$before" ]
  main_runs_installed
  [ -z "$(find /usr/bin -name '.steppe-*' ! -name '*-previous')" ]

  step "the way back"
  upgrade -back -yes
  [ "$(sha256sum /usr/bin/steppe)" = "$first" ]
  [ "$(processes)" = "$before" ]
  main_runs_installed
  [ -z "$(find /usr/bin -name '.steppe-*')" ]

  step "a reboot"
  echo "vm: going down"
  steppe node reboot -all -yes
  sleep 300
  false
}

third_boot() {
  grep -q 'Agent.Upkeep reboot' /var/lib/steppe/audit/audit.log
  eventually task

  step "a reboot in the weekly window, for a kernel that the boot loader will pass over"
  cp "/boot/vmlinuz-$(uname -r)" /boot/vmlinuz-99.0.0-1-amd64
  echo "vm: going down"
  steppe node reboot-window -accept '*' "$(date -u +%a)" "$(date -u +%H:%M)-$(date -u -d '1 hour' +%H:%M)" UTC
  sleep 300
  false
}

fourth_boot() {
  [ "$(grep -c 'Agent.Upkeep reboot' /var/lib/steppe/audit/audit.log)" = 2 ]
  eventually task

  step "when the machine runs short of memory, the task beyond its reservation is killed, although it is the smaller"
  holder reserved 300 '{requests: {memory: 350Mi}, limits: {memory: 350Mi}}'
  holder greedy 200 '{requests: {memory: 32Mi}}'
  eventually holds 300
  eventually holds 200
  # In a real shortage, the emulated machine reads its programs from the disk for many minutes before the kernel kills anything.
  echo f >/proc/sysrq-trigger
  eventually sh -c 'steppe job status greedy | grep "the node ran short"'
  holds 300
  echo "vm: all passed"
  sleep 1
}

echo >>boots
boots=(none first_boot second_boot third_boot fourth_boot)
"${boots[$(wc -l <boots)]}"
