#!/usr/bin/env bash
# build.sh ENGINE NAME FILE ENTRYPOINT writes an image to FILE, as docker save does. ENTRYPOINT is the text of that script.
set -euo pipefail
engine=$1 name=$2 file=$3 entrypoint=$4
umask 022
work=$(mktemp -d "$file.XXXXXX")
trap 'rm -rf "$work"' EXIT
cd "$work"
mkdir -p debs root/usr/{bin,sbin,lib,lib64,local/bin} root/{etc,run,var,docker-entrypoint-initdb.d}
for dir in bin sbin lib lib64; do ln -s "usr/$dir" "root/$dir"; done
ln -s /run root/var/run

# Package lists of our own need no root, and are never stale.
mkdir -p lists/partial
apt=(-qq -o "Dir::State::lists=$work/lists" -o Dir::State::status=/dev/null -o "Dir::Cache=$work" -o Debug::NoLocking=1 -o APT::Sandbox::User=root)
apt-get "${apt[@]}" update

# unpack PACKAGE... unpacks packages and the libraries that they need, with a shell and its usual tools.
unpack() {
  local libraries deb
  set -- "$@" bash dash coreutils findutils grep sed mawk gzip tar hostname util-linux libc-bin tzdata ncurses-base openssl
  libraries=$(apt-get "${apt[@]}" install --print-uris --no-install-recommends "$@" | awk '{sub(/_.*/, "", $2); print $2}' |
    grep -E '^(lib|zlib)' | grep -vE '^lib(llvm|z3|perl)|-perl$')
  # shellcheck disable=SC2086 # a list of names
  (cd debs && apt-get "${apt[@]}" download "$@" $libraries)
  for deb in debs/*.deb; do dpkg-deb --fsys-tarfile "$deb" | tar -C root -x --keep-directory-symlink; done
}

path=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
case $engine in
  postgres)
    major=$(apt-cache "${apt[@]}" depends postgresql | sed -n 's/.*Depends: postgresql-\([0-9]*\)$/\1/p')
    unpack "postgresql-$major" "postgresql-client-$major"
    rm -rf root/usr/lib/postgresql/*/lib/{bitcode,llvmjit*}
    echo "listen_addresses = '*'" >>"root/usr/share/postgresql/$major/postgresql.conf.sample"
    ln -s C.utf8 root/usr/lib/locale/en_US.utf8 # the name that dumps of the official image have
    user=postgres home=/var/lib/postgresql volume=/var/lib/postgresql/data own=run/postgresql port=5432
    config='"Cmd": ["postgres"], "StopSignal": "SIGINT"'
    env="\"PATH=$path:/usr/lib/postgresql/$major/bin\", \"PG_MAJOR=$major\", \"PGDATA=$volume\", \"LANG=en_US.utf8\""
    ;;
  postgres18)
    unpack
    prefix=/usr/lib/postgresql/18
    micromamba create -qy -p "$work/root$prefix" --relocate-prefix "$prefix" --always-copy -c conda-forge postgresql=18
    rm -rf "root$prefix"/{conda-meta,include,man,lib/{*.a,bitcode,llvmjit*},share/{doc,gtk-doc,info,locale,man,terminfo}}
    echo "listen_addresses = '*'" >>"root$prefix/share/postgresql.conf.sample"
    echo "unix_socket_directories = '/var/run/postgresql, /tmp'" >>"root$prefix/share/postgresql.conf.sample" # its clients look in /tmp
    ln -s C.utf8 root/usr/lib/locale/en_US.utf8
    user=postgres home=/var/lib/postgresql volume=/var/lib/postgresql own=run/postgresql port=5432
    config='"Cmd": ["postgres"], "StopSignal": "SIGINT"'
    env="\"PATH=$path:$prefix/bin\", \"PG_MAJOR=18\", \"PGDATA=$volume/18/docker\", \"LANG=en_US.utf8\""
    ;;
  mariadb)
    unpack mariadb-server-core mariadb-client-core mariadb-client
    mkdir -p root/etc/mysql/conf.d
    printf '%s\n' '[client-server]' socket=/run/mysqld/mysqld.sock '[mariadbd]' datadir=/var/lib/mysql pid-file=/run/mysqld/mysqld.pid skip-name-resolve \
      character-set-server=utf8mb4 '!includedir /etc/mysql/conf.d/' >root/etc/mysql/my.cnf
    user=mysql home=/var/lib/mysql volume=/var/lib/mysql own=run/mysqld port=3306
    config='"Cmd": ["mariadbd"]' env="\"PATH=$path\", \"LANG=C.UTF-8\""
    ;;
  valkey)
    if apt-cache "${apt[@]}" show valkey-server >/dev/null 2>&1; then
      unpack valkey-server valkey-tools
    else
      unpack redis-server redis-tools
      # The server chooses what it is by the name under which it was started.
      for program in server cli check-rdb check-aof; do
        printf '#!/bin/sh\nexec redis-%s "$@"\n' "$program" >"root/usr/local/bin/valkey-$program"
      done
    fi
    user=valkey home=/data volume=/data own=run/valkey port=6379
    config='"Cmd": ["valkey-server"], "WorkingDir": "/data"' env="\"PATH=$path\""
    ;;
  members) # stands in for the images of etcd, NATS and BusyBox
    unpack etcd-server nats-server busybox
    ln -s busybox root/usr/bin/wget
    user=member home=/var/lib/member volume=/data own=run/member port=2379
    config='"Cmd": ["etcd"]' env="\"PATH=$path\""
    mkdir -p "owned$home"
    ;;
esac

rm -rf root/usr/share/{doc,info,locale,man}
ln -sf dash root/usr/bin/sh
ln -sf mawk root/usr/bin/awk
printf 'root:x:0:0::/root:/bin/sh\n%s:x:999:999::%s:/bin/sh\n' "$user" "$home" >root/etc/passwd
printf 'root:x:0:\n%s:x:999:\n' "$user" >root/etc/group
printf %s "$entrypoint" >root/usr/local/bin/docker-entrypoint.sh
printf '#!/bin/sh\nuser=$1\nshift\nexec setpriv --reuid "$user" --regid "$user" --clear-groups "$@"\n' >root/usr/local/bin/gosu
chmod 755 root/usr/local/bin/*
mkdir -p root/tmp root/var/tmp "owned$volume" "owned/$own"
chmod 1777 root/tmp root/var/tmp "owned$volume" "owned/$own"
tar -C root --owner 0 --group 0 --numeric-owner -cf layer.tar .
tar -C owned --owner 999 --group 999 --numeric-owner -rf layer.tar ".$home" "./$own"

cat >config.json <<END
{"os": "linux", "architecture": "$(dpkg --print-architecture)",
 "config": {"Entrypoint": ["docker-entrypoint.sh"], $config, "Env": [$env], "Volumes": {"$volume": {}}, "ExposedPorts": {"$port/tcp": {}}},
 "rootfs": {"type": "layers", "diff_ids": ["sha256:$(sha256sum layer.tar | cut -d' ' -f1)"]}}
END
echo "[{\"Config\": \"config.json\", \"RepoTags\": [\"$name\"], \"Layers\": [\"layer.tar\"]}]" >manifest.json
tar -cf image.tar manifest.json config.json layer.tar
mv image.tar "$file"
