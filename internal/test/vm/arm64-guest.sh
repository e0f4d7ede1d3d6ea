#!/bin/busybox sh
# shellcheck shell=dash
# Process 1 of the machine of arm64.sh.
export PATH=/bin:/sbin HOME=/root
if [ "${1:-}" != moved ]; then
  # A container cannot pivot_root away from the initial RAM disk.
  /bin/busybox --install -s /bin
  ln -s /bin/busybox /sbin/modprobe
  mkdir /new
  mount -t tmpfs -o mode=755,size=90% tmpfs /new
  cp -a /bin /sbin /lib /etc /init /welcome.tar /new/
  exec switch_root /new /init moved
fi
trap 'poweroff -f' EXIT
set -e
mkdir -p /proc /sys /dev /tmp /run /root /var/lib
mount -t proc proc /proc
mount -t sysfs sysfs /sys
mount -t devtmpfs devtmpfs /dev
mount -t cgroup2 cgroup2 /sys/fs/cgroup
echo 'root:x:0:0::/root:/bin/sh' >/etc/passwd
ip link set lo up
echo "vm: Linux $(uname -rm)"

steppe agent -dev >/run/agent.log 2>&1 &
for _ in $(seq 120); do
  steppe node status 2>/dev/null | grep -q ready && break
  sleep 1
done
if { steppe image load /welcome.tar && steppe run -name welcome -p 8080:80 steppe/welcome:demo; } >/run/out 2>&1 &&
  wget -qO- http://127.0.0.1:8080/ | grep -q 'It runs'; then
  echo "vm: all passed"
else
  cat /run/out
  steppe node status -self
  tail -n 40 /run/agent.log
fi
