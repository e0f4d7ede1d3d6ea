#!/usr/bin/env bash
# toolchains.sh DIR [NAME...] makes stand-ins for official base images from the packages of Debian and conda-forge, unless DIR has them.
# It always makes busybox and debian. Each NAME is one of the functions make_NAME below. It gives DIR/NAME.tar for steppe image load and
# its root DIR/NAME, or else real packages for the tests' index in DIR/NAME.
set -euo pipefail
out=$(realpath -m "$1")
shift
. "$(dirname "$0")/../vm/common.sh"
./internal/tools/setup/setup.sh mmdebstrap busybox-static jq
mkdir -p "$out"

# save NAMES [VARIABLE=VALUE...] writes $root as docker save does. $config has further fields of the image's configuration.
save() {
  local names=$1
  shift
  rm -rf "$root"/etc/{hostname,resolv.conf} "$root"/etc/apt/{sources.list,sources.list.d/*} "$root"/var/{lib/apt/lists,cache/apt}/*
  tar -C "$root" --numeric-owner --exclude './dev/*' -cf "$work/layer.tar" .
  jq -n --arg arch "$(dpkg --print-architecture)" --arg layer "sha256:$(sha256sum "$work/layer.tar" | cut -d' ' -f1)" --argjson config "{$config}" \
    '{architecture: $arch, os: "linux", config: ({Env: $ARGS.positional, Cmd: ["sh"]} + $config), history: [{created: "2020-01-01T00:00:00Z"}],
    rootfs: {type: "layers", diff_ids: [$layer]}}' --args PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin "$@" >"$work/config.json"
  jq -n --arg names "$names" '[{Config: "config.json", RepoTags: ($names | split(" ")), Layers: ["layer.tar"]}]' >"$work/manifest.json"
  tar -C "$work" -cf "$root.tar" config.json manifest.json layer.tar
}

# inside COMMAND... runs in $root.
inside() {
  unshare --mount --pid --fork --mount-proc="$root/proc" chroot "$root" env -i HOME=/root LANG=C.UTF-8 DEBIAN_FRONTEND=noninteractive \
    PATH=/usr/local/bin:/usr/sbin:/usr/bin ${http_proxy:+"http_proxy=$http_proxy"} "$@"
}

# from_debian [PACKAGE...] begins $root as a copy of the base system.
from_debian() {
  cp -a "$out/base" "$root"
  [ $# -gt 0 ] || return 0
  cp /etc/resolv.conf /etc/hosts "$root/etc/"
  inside apt-get update -qq
  inside apt-get install -y -qq -o Dpkg::Use-Pty=0 --no-install-recommends "$@"
}

# from_conda PREFIX PACKAGE... adds packages of conda-forge to $root.
from_conda() {
  local prefix=$1
  shift
  if ! command -v micromamba >/dev/null; then
    echo "toolchains: micromamba is missing: install it (see https://mamba.readthedocs.io), and run this again" >&2
    exit 1
  fi
  rm -rf "$work/conda"
  micromamba create -q -y --override-channels -c conda-forge -p "$work/conda" --relocate-prefix "$prefix" "$@"
  mkdir -p "$root$prefix"
  tar -C "$work/conda" --exclude ./conda-meta --exclude ./man --exclude ./share/man -c . | tar -C "$root$prefix" -x
}

# program PATH writes its input to an executable file in $root.
program() { install -D -m 755 /dev/stdin "$root$1"; }

# The official images are of this release, and the machine's own may be too old for the frameworks.
make_base() {
  unshare --mount mmdebstrap --quiet --mode=root --variant=apt --include=ca-certificates,netbase --dpkgopt=force-unsafe-io \
    --dpkgopt=path-exclude=/usr/share/{doc,man,locale,go-*/test}/\* trixie "$root"
  printf '#!/bin/sh\nexit 101\n' | program /usr/sbin/policy-rc.d
  mkdir -p "$root/usr/share/man/man1" # Java's packages put links there
}

make_busybox() {
  mkdir -p "$root"/{bin,dev,etc,proc,run,sys,tmp}
  chmod 1777 "$root/tmp"
  cp /bin/busybox "$root/bin"
  chroot "$root" /bin/busybox --install -s /bin
  printf 'root:x:0:0::/root:/bin/sh\napp:x:1000:1000::/home/app:/bin/sh\n' >"$root/etc/passwd"
  printf 'root:x:0:\napp:x:1000:\nstaff:x:50:app\n' >"$root/etc/group"
  save busybox:latest
}

make_debian() {
  from_debian
  save debian:stable-slim
}

make_nginx() {
  from_debian nginx
  ln -sf /dev/stderr "$root/var/log/nginx/error.log"
  config='"StopSignal": "SIGQUIT"' save nginx:stable-alpine
}

make_hugo() {
  from_debian
  from_conda /usr/local hugo nodejs=24
  config='"Entrypoint": ["hugo"]' save ghcr.io/gohugoio/hugo:latest
}

make_node() {
  from_debian
  from_conda /usr/local nodejs=24
  save 'node:24-slim node:24'
}

make_deno() {
  from_debian
  from_conda /usr/local deno
  config='"Entrypoint": ["deno"]' save denoland/deno:latest DENO_DIR=/deno-dir/
}

make_python() {
  from_debian python3-venv python-is-python3 libpq5
  save 'python:3.13-slim python:3.13'
}

# It has no C compiler, so Go builds without cgo.
make_go() {
  from_debian golang-go zip
  save golang:1 GOTOOLCHAIN=local GOPATH=/go
}

# Debian's gems count as installed, so Bundler takes only the others from an index.
make_ruby() {
  from_debian ruby ruby-bundler puma ruby-rack ruby-rackup ruby-rails ruby-rails-propshaft ruby-pg tzdata
  install -d -m 1777 "$root/usr/local/bundle"
  save 'ruby:3.3 ruby:3.4' LANG=C.UTF-8 GEM_HOME=/usr/local/bundle BUNDLE_APP_CONFIG=/usr/local/bundle BUNDLE_SILENCE_ROOT_WARNING=1
}

# The official image compiles further extensions, and this one has them ready. It has no sources for apt-get, which accepts only
# the packages that are here already.
make_php() {
  from_debian apache2 libapache2-mod-php php-{cli,curl,mbstring,xml,sqlite3,pgsql,mysql,intl,zip,bcmath} composer php-laravel-framework git unzip zip libpq-dev
  mkdir -p "$root/usr/local/etc/php/conf.d"
  rm "$root"/etc/php/*/*/php.ini
  ln -s /usr/share/php "$root/usr/local/share/php" # Debian's Composer looks for its classes from where it is copied to
  program /usr/local/bin/docker-php-ext-install <<'END'
#!/bin/sh -e
for name; do
  case $name in
    -j* | pcntl) ;; # Debian's command has this one built in
    *) cp /etc/php/*/mods-available/"$name.ini" "/usr/local/etc/php/conf.d/docker-php-ext-$name.ini" ;;
  esac
done
END
  for name in ctype curl dom fileinfo iconv mbstring mysqlnd opcache pdo phar posix simplexml sqlite3 tokenizer xml xmlreader xmlwriter pdo_sqlite; do
    cp "$root"/etc/php/*/mods-available/"$name.ini" "$root/usr/local/etc/php/conf.d/0-$name.ini"
  done
  sed -i -E 's/^export (\w+)=(.*)/export \1=${\1:-\2}/' "$root/etc/apache2/envvars"
  printf '#!/bin/sh\n. /etc/apache2/envvars\nrm -f "$APACHE_PID_FILE"\nexec apache2 -DFOREGROUND "$@"\n' | program /usr/local/bin/apache2-foreground
  echo 'DirectoryIndex index.php index.html' >"$root/etc/apache2/conf-enabled/docker-php.conf"
  config='"StopSignal": "SIGWINCH"' save 'php:8.4-apache composer:2' PHP_INI_SCAN_DIR=/usr/local/etc/php/conf.d
}

# Its /usr/share/maven-repo has the plugins that the tests' index offers.
make_java() {
  from_debian default-jdk-headless maven libmaven-{clean,compiler,resources,jar,shade}-plugin-java libsurefire-java
  from_conda /opt/gradle --no-deps gradle
  ln -s /opt/gradle/bin/gradle "$root/usr/local/bin/"
  save 'maven:3-eclipse-temurin-21 gradle:jdk21 eclipse-temurin:21-jdk eclipse-temurin:21-jre' JAVA_HOME=/usr/lib/jvm/default-java MAVEN_CONFIG=/root/.m2
}

make_dotnet() {
  from_debian libicu76
  from_conda /opt/dotnet dotnet=10
  ln -s /opt/dotnet/lib/dotnet/dotnet "$root/usr/local/bin/"
  install -d -o 1654 -g 1654 -m 750 "$root/home/app"
  save 'mcr.microsoft.com/dotnet/sdk:10.0 mcr.microsoft.com/dotnet/aspnet:10.0' DOTNET_ROOT=/opt/dotnet/lib/dotnet ASPNETCORE_HTTP_PORTS=8080 \
    DOTNET_RUNNING_IN_CONTAINER=true DOTNET_NOLOGO=true
}

make_rust() {
  from_debian cargo gcc libc6-dev
  save rust:1 CARGO_HOME=/usr/local/cargo
}

# Unlike the official image, it has Hex, because Mix downloads that only with a signature that the tests' index cannot make.
# Rebar is only unpacked, because its package asks for a desktop's libraries.
make_elixir() {
  from_debian elixir erlang-{hex,inets,ssl}
  inside sh -c 'cd /tmp && apt-get download -qq rebar3 && dpkg-deb -x rebar3*.deb . && mv usr/bin/rebar3 /usr/local/bin/ && rm -r ./*'
  save elixir:1.19 LANG=C.UTF-8 HEX_UNSAFE_REGISTRY=1
}

# from_npm PACKAGE... fills $root as a registry that has these packages and their dependencies for this machine. It needs the image node.
from_npm() {
  local project=$work/${root##*/} dir name archive
  npm() { PATH=$out/node/usr/local/bin:$PATH command npm --silent "$@"; }
  mkdir -p "$root/-"
  npm install --prefix "$project" --ignore-scripts --no-audit --no-fund "$@"
  for dir in $(npm ls --prefix "$project" --all --parseable | tail -n +2); do
    name=$(jq -r .name "$dir/package.json")
    archive=$(jq -r '"\(.name)-\(.version).tgz" | ltrimstr("@") | sub("/"; "-")' "$dir/package.json")
    tar -C "$dir" --exclude ./node_modules --transform 's/^\./package/' --hard-dereference -c . | gzip -1 >"$root/-/$archive"
    mkdir -p "$(dirname "$root/$name")"
    [ -e "$root/$name" ] || echo '{}' >"$root/$name"
    jq --slurpfile all "$root/$name" --arg url "http://198.51.100.1:81/npm/-/$archive" \
      '$all[0] * {name, "dist-tags": {latest: .version}, versions: {(.version): (. + {dist: {tarball: $url}})}}' "$dir/package.json" >"$work/versions"
    mv "$work/versions" "$root/$name"
  done
}

make_npm-bun() { from_npm bun@1; }

make_npm-next() { from_npm next@16 react@19 react-dom@19 postgres@3 drizzle-orm@0 drizzle-kit@0; }

# Debian's packages become wheels again.
make_pypi-django() {
  local index=$root root=$work/django
  from_debian python3-{django,asgiref,sqlparse,psycopg,typing-extensions,dj-database-url,whitenoise,gunicorn,packaging} libjs-jquery zip
  inside bash -e <<'END'
cd /usr/lib/python3/dist-packages
for name in django asgiref sqlparse psycopg typing_extensions dj_database_url whitenoise gunicorn packaging; do
  info=$(find . -maxdepth 1 -iname "$name-*-info")
  metadata=$(find "$info" -name METADATA -o -name PKG-INFO)
  release=$name-$(sed -n 's/^Version: //p' "$metadata")
  mkdir -p "/tmp/$name/$release.dist-info" "/wheels/${name//_/-}"
  cp -RL "$(ls -d "$name" "$name.py" 2>/dev/null)" "/tmp/$name/"
  cp "$metadata" "/tmp/$name/$release.dist-info/METADATA"
  [ ! -e "$info/entry_points.txt" ] || cp "$info/entry_points.txt" "/tmp/$name/$release.dist-info/"
  printf 'Wheel-Version: 1.0\nRoot-Is-Purelib: true\n' >"/tmp/$name/$release.dist-info/WHEEL"
  : >"/tmp/$name/$release.dist-info/RECORD"
  (cd "/tmp/$name" && zip -qr "/wheels/${name//_/-}/$release-py3-none-any.whl" . -x '*/__pycache__/*')
done
END
  mv "$root/wheels" "$index"
}

# A thing is made again when its function has changed. Several suites may ask at once.
for name in base busybox debian "$@"; do
  (
    root=$out/$name config=
    flock 9
    declare -f "make_$name" >"$work/recipe" || { echo "toolchains: there is no $name" >&2; exit 1; }
    ! cmp -s "$work/recipe" "$root.made" || exit 0
    echo "toolchains: making $name"
    rm -rf --one-file-system "$root" "$root.made"
    "make_$name" >"$root.log"
    cp "$work/recipe" "$root.made"
  ) 9>"$out/$name.lock"
done
