# The parts that all recipes share.

# It follows each FROM, so that nothing runs as root. All base images have this user.
user: |
  USER 65534:65534
  ENV HOME=/home/app
  WORKDIR $HOME
  WORKDIR /app

run-build: '{{with .Build}}RUN {{shell .}}{{end}}'

# It precedes apt-get install. A Debian that has ended leaves the mirrors for archive.debian.org, where Debian's own debian/eol images look for it.
# Debian 11's security updates, which its images have installed, did not follow at its end, so they come from the snapshot of its last day.
# apt refuses an archive once the image's keys have expired: Debian 9's did in May 2025, 10's do in April 2027, and 11's in January 2029.
apt-update: |
  {{if .Part "has-old-debian"}}
  . /etc/os-release && case $VERSION_CODENAME in \
        bullseye) security='snapshot.debian.org/archive/debian-security/20260831T000000Z bullseye-security' ;; \
        buster) security='archive.debian.org/debian-security buster/updates' ;; \
        *) false ;; \
      esac && \
      printf 'deb [check-valid-until=no] http://%s main\n' "archive.debian.org/debian $VERSION_CODENAME" "$security" >/etc/apt/sources.list && \
      apt-get update || { echo "packages cannot be installed on $PRETTY_NAME: choose a newer version of the language, or write a Dockerfile" >&2; \
      exit 1; }
  {{else}}apt-get update{{end}}

# It ends a stage that is named build.
finish: |
  {{if .Output}}
  RUN for d in {{.Output}}; do [ ! -f $d/index.html ] || exec mv $d $HOME/site; done; \
      echo "the build made no index.html in {{.Output}}: name its directory with -output, or a server's command with -start" >&2; exit 1
  {{.Borrow "static" "server" | replace "FALLBACK" (.Part "fallback")}}
  COPY --chmod=755 --from=build $HOME/site /site
  {{else}}
  {{.Ending}}
  {{end}}
fallback: =404
entry: '{{or (.Has "package.json") (index .Evidence 0 | base)}}'
served: |
  public
  static
  {{.ChosenOutput}}

# Code for another platform often takes that one's variable as the sign that it is in production.
variables: |
  {{if match `["'.]DYNO\b` (.Part "settings")}}DYNO=web.1{{end}}
  {{if match `["'.]RENDER\b` (.Part "settings")}}RENDER=true{{end}}
before-start: |
  {{range matches `\b(RENDER_EXTERNAL_HOSTNAME|RAILWAY_PUBLIC_DOMAIN|PHX_HOST)\b` (.Part "settings")}}
  : ${ {{- .}}:=$STEPPE_APP_HOST}; export {{.}}
  {{end}}

# It follows the user part of a language whose app has JavaScript to build.
assets: |
  {{if .Part "has-assets"}}{{.Borrow "node" "toolchain"}}
  {{else if match `\b(?:npm|npx) ` .Build}}
  COPY --from=node:{{.DefaultVersion "node"}}-slim /usr/local /opt/node
  ENV PATH=$PATH:/opt/node/bin
  {{end}}
