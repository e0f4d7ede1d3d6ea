# A part of server-guest.sh: the history of a task under steady load agrees with its control group within 5 %.

cat >steady.hcl <<'END'
job "steady" {
  group "g" {
    task "t" {
      driver = "docker"
      config {
        image          = "busybox"
        cpu_hard_limit = true
        args = ["sh", "-c", <<SH
dd if=/dev/zero of=/dev/shm/held bs=1M count=40
while :; do :; done &
while sleep 1; do dd if=/dev/zero of=/alloc/data/file bs=64k count=4 conv=fsync 2>/dev/null; done
SH
        ]
      }
      resources {
        cpu    = 300
        memory = 128
      }
    }
  }
}
END
steppe job run steady.hcl
steady=$(steppe job allocs -t '{{range .}}{{.ID}}{{end}}' steady)
group=$(find /sys/fs/cgroup -type d -name "$steady.t*")

# counters prints the seconds since boot, then microseconds of processor time and of throttling, and bytes written.
counters() {
  awk 'FILENAME == "/proc/uptime" {now = $1} $1 == "usage_usec" {used = $2} $1 == "throttled_usec" {held = $2}
    $3 ~ /^wbytes=/ {written += substr($3, 8)} END {print now, used, held, written}' /proc/uptime "$group/cpu.stat" "$group/io.stat"
}
# agrees METRIC WANTED
agrees() {
  grep -oP "\"$1\":\s*\[\s*\K[0-9.]+" history.json | awk -v metric="$1" -v want="$2" '
    {got = $1} END {print "vm: " metric " is " got ", and the control group says " want; exit !(want > 0 && got > 0.95 * want && got < 1.05 * want)}'
}
calculate() { awk "BEGIN {printf \"%.3f\", $1}"; }

sleep $((30 - $(date +%s) % 10))
read -r from used held written < <(counters)
sleep 120
read -r until used_now held_now written_now < <(counters)
steppe operator api "/v1/usage/allocation/$steady?since=2m&points=1" | tr -d '\n' >history.json
mhz=$(steppe node status -self -t '{{.NodeResources.Cpu.CpuShares}} / {{.NodeResources.Cpu.TotalCpuCores}}')
agrees CPU "$(calculate "($used_now - $used) / 1e6 / ($until - $from) * $mhz")"
agrees Throttled "$(calculate "($held_now - $held) / 1e6 / ($until - $from)")"
agrees DiskWrite "$(calculate "($written_now - $written) / ($until - $from)")"
agrees Memory $(($(cat "$group/memory.current") - $(awk '$1 == "inactive_file" {print $2}' "$group/memory.stat")))
steppe stats steady
steppe job stop -purge steady
