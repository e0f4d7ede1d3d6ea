#!/usr/bin/env bash
# shop-images.sh FILE: an archive with the four images of examples/shop, as docker save writes
# it. They share one layer: a Debian system with nginx, redis, postgresql and busybox.
set -euo pipefail
file=$(realpath "$1")
. "$(dirname "$0")/common.sh"
./internal/tools/setup/setup.sh mmdebstrap
root=$work/shop
debian "$root" --architectures=amd64 --variant=essential --include=nginx-light,redis-server,postgresql,busybox

rm -rf "$root"/usr/share/{doc,man,locale} "$root"/var/lib/postgresql/* "$root"/usr/lib/*/lib{LLVM,z3}* "$root"/usr/lib/postgresql/*/lib/{bitcode,llvmjit*}
sed -i 's,/var/www/html,/usr/share/nginx/html,' "$root/etc/nginx/sites-available/default"
ln -s /bin/busybox "$root/usr/local/bin/nc"
for program in "$root"/usr/lib/postgresql/*/bin/*; do ln -s "${program#"$root"}" "$root/usr/local/bin/"; done
chroot "$root" install -d -o postgres -g postgres -m 700 /var/lib/postgresql/data
chroot "$root" install -d -o postgres -g postgres /run/postgresql
cat >"$root/usr/local/bin/start-postgres" <<'END'
#!/bin/sh
set -e
[ -s "$PGDATA/PG_VERSION" ] || initdb --no-sync
exec postgres -c 'listen_addresses=*'
END
chmod 755 "$root/usr/local/bin/start-postgres"
tar -C "$root" --numeric-owner -cf "$work/layer.tar" .
layer=$(sha256sum "$work/layer.tar" | cut -d' ' -f1)

entries=()
# image NAME TAG CONFIG: CONFIG has the members of the image's "config".
image() {
  printf '{"architecture": "amd64", "os": "linux", "config": {%s}, "rootfs": {"type": "layers", "diff_ids": ["sha256:%s"]}}' "$3" "$layer" >"$work/$1.json"
  entries+=("{\"Config\": \"$1.json\", \"RepoTags\": [\"$1:$2\"], \"Layers\": [\"layer.tar\"]}")
}
image nginx latest '"Cmd": ["nginx", "-g", "daemon off;"], "ExposedPorts": {"80/tcp": {}}, "StopSignal": "SIGQUIT"'
image redis latest '"Cmd": ["redis-server", "--protected-mode", "no"], "ExposedPorts": {"6379/tcp": {}}, "WorkingDir": "/data", "Volumes": {"/data": {}}'
image postgres 17 '"Cmd": ["start-postgres"], "User": "postgres", "Env": ["PGDATA=/var/lib/postgresql/data/pg"], "ExposedPorts": {"5432/tcp": {}},
  "Volumes": {"/var/lib/postgresql/data": {}}, "StopSignal": "SIGINT"'
image busybox latest '"Cmd": ["sh"]'
(IFS=,; echo "[${entries[*]}]") >"$work/manifest.json"
(cd "$work" && tar -cf "$file" ./*.json layer.tar)
