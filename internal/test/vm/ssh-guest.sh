#!/usr/bin/env bash
# Runs on the server of ssh.sh, which has no Steppe. The laptop is a user in a network namespace, with only the command line.
. ./common-guest.sh

laptop() { nsenter --net=/run/netns/laptop runuser -u ann -- env -C /home/ann HOME=/home/ann PATH=/home/ann/bin:/usr/bin:/bin "$@"; }
page_answers() { [ "$(laptop curl -fskLm 10 --resolve web.test:80:192.0.2.1 --resolve web.test:443:192.0.2.1 http://web.test/)" = hello ]; }

step "a laptop, and a user whose sudo wants a password"
ip netns add laptop
ip link add laptop type veth peer name eth0 netns laptop
ip addr add 192.0.2.1/24 dev laptop
ip link set laptop up
nsenter --net=/run/netns/laptop sh -ec 'ip addr add 192.0.2.2/24 dev eth0; ip link set eth0 up; ip link set lo up'
nft 'table inet closed { chain in { type filter hook input priority 0; iifname laptop tcp dport 4646 drop; }; }'
useradd -m ann
useradd -m -G sudo deploy
echo deploy:sesame | chpasswd
install -D steppe /home/ann/bin/steppe
install -D -t /home/ann/web "$(command -v busybox)"
echo hello >/home/ann/web/index.html
printf 'FROM scratch\nCOPY . /\nEXPOSE 8080\nCMD ["/busybox", "httpd", "-f", "-p", "8080"]\n' >/home/ann/web/Dockerfile
laptop mkdir .ssh
laptop ssh-keygen -q -t ed25519 -N '' -f .ssh/id_ed25519
install -D -m 644 /home/ann/.ssh/id_ed25519.pub /home/deploy/.ssh/authorized_keys
echo "192.0.2.1 $(cat /etc/ssh/ssh_host_ed25519_key.pub)" >/home/ann/.ssh/known_hosts
chown ann /home/ann/.ssh/known_hosts
eventually laptop ssh deploy@192.0.2.1 true

step "one command makes the cluster"
{ eventually grep -q 'Password for sudo' init.out && sleep 1 && echo sesame; } |
  laptop script -qefc 'steppe init deploy@192.0.2.1' /dev/null | tee init.out
systemctl is-enabled steppe
systemctl is-active steppe
[ "$(ls -A /usr/local/bin)" = steppe ]

step "a second one puts an app at its URL"
laptop steppe deploy -domain web.test web
eventually page_answers
[ "$(laptop steppe exec web /busybox cat /index.html)" = hello ]

step "no secret is in a log"
token=$(grep -oP '"Token": "\K[^"]+' /home/ann/.config/steppe/contexts.json)
journalctl >journal.out
if grep -e sesame -e "$token" journal.out init.out; then false; fi

step "the context outlives a restart of the service"
systemctl restart steppe
eventually laptop steppe node list

echo "vm: all passed" >/dev/ttyS0
