# A part of server-guest.sh: a task within its reservation keeps its cached files, while a neighbour fills the machine with its own.

cat >neighbours.hcl <<'END'
job "neighbours" {
  group "g" {
    task "modest" {
      driver = "docker"
      config {
        image = "busybox"
        args  = ["sleep", "2000"]
      }
      resources {
        memory     = 128
        memory_max = 256
      }
    }
    task "greedy" {
      driver = "docker"
      config {
        image = "busybox"
        args  = ["sleep", "2000"]
      }
      resources {
        memory     = 32
        memory_max = 65536
      }
    }
  }
}
END
steppe operator scheduler set-config -memory-oversubscription true
steppe job run neighbours.hcl
modest=$(echo /sys/fs/cgroup/nomad.slice/share.slice/*.modest.scope)

# cache TASK MB has a task read a new file of that size, which takes no room on the disk.
cache() { steppe exec -task "$1" neighbours sh -c "dd if=/dev/null of=/local/file bs=1M seek=$2 && dd if=/local/file of=/dev/null bs=1M"; }
cached_mb() { awk '$1 == "file" {print int($2 / 2 ^ 20)}' "$modest/memory.stat"; }
slices_reserve() { [ "$(cat /sys/fs/cgroup/nomad.slice/memory.low)" -ge $((160 << 20)) ]; }

eventually slices_reserve
systemctl daemon-reload
cache modest 100
cache greedy "$(awk '$1 == "MemTotal:" {print int($2 / 1024 * 1.5)}' /proc/meminfo)"
echo "vm: the modest task has kept $(cached_mb) of 100 MB"
[ "$(cached_mb)" -ge 100 ]
steppe job stop -purge neighbours
steppe operator scheduler set-config -memory-oversubscription false
