#!/usr/bin/env bash
# make demo: a dev agent with a first container. Stays until Ctrl-C; with ONCE=1 ends
# by itself and fails when anything did not work. Leaves nothing behind.
# An installed package has it, too: it takes the steppe that PATH finds.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
steppe=${STEPPE_BIN:-$here/../../../bin/steppe}
[ -x "$steppe" ] || steppe=$(command -v steppe)
steppe=$(readlink -f "$steppe")
dir=$(mktemp -d "${TMPDIR:-/tmp}/steppe-demo.XXXXXX")
log=$dir/agent.log
agent=

say() { printf '\n\033[1m%s\033[0m\n' "$*"; }
if [ ! -t 1 ] || [ -n "${NO_COLOR:-}" ]; then say() { printf '\n%s\n' "$*"; }; fi

clean() {
  trap - EXIT INT TERM
  if [ -n "$agent" ] && kill -0 "$agent" 2>/dev/null; then
    say "Stopping the agent and its tasks."
    kill -INT "$agent"
    for _ in $(seq 150); do kill -0 "$agent" 2>/dev/null || break; sleep 0.1; done
    kill -KILL "$agent" 2>/dev/null || true
    wait "$agent" 2>/dev/null || true
  fi
  rm -rf "$dir"
}
trap clean EXIT
trap 'exit 130' INT TERM

port() { for p in $(seq "$1" 3 $(($1 + 300))); do if ! (exec 3<>"/dev/tcp/127.0.0.1/$p") 2>/dev/null; then echo "$p"; return; fi; done; echo "$1"; }
http=$(port 4646)
web=$(port 8080)
cat >"$dir/ports.hcl" <<EOF
client {
  ingress {
    http_port  = $web
    https_port = $(port 8443)
  }
}
ports {
  http = $http
  rpc  = $((http + 1))
  serf = $((http + 2))
}
EOF
export STEPPE_ADDR=http://127.0.0.1:$http

say "Starting a dev agent: server and client in one process, nothing kept."
echo "  steppe agent -dev    (log: $log)"
# A session of its own, so that Ctrl-C reaches this script first.
setsid "$steppe" agent -dev -config "$dir/ports.hcl" >"$log" 2>&1 &
agent=$!
for i in $(seq 100); do
  if "$steppe" node status 2>/dev/null | grep -q ready; then break; fi
  if ! kill -0 "$agent" 2>/dev/null || [ "$i" = 100 ]; then
    echo "The agent did not start. Its log says:" >&2
    tail -n 30 "$log" >&2
    exit 1
  fi
  sleep 0.1
done

job=welcome
docker='{{with index .Drivers "docker"}}{{.Healthy}}{{end}}'
if [ "$("$steppe" node status -self -t "$docker")" = true ]; then
  say "Running a container. Its image is made here: it holds the steppe binary and nothing else."
  "$here/image.sh" "$steppe" "$dir/welcome.tar"
  echo "  steppe image load welcome.tar"
  "$steppe" image load "$dir/welcome.tar"
  echo "  steppe run -name welcome -domain localhost -domain-port 80 steppe/welcome:demo"
  "$steppe" run -name welcome -domain localhost -domain-port 80 steppe/welcome:demo
  page=http://localhost:$web/
  if ! curl -fsS --retry 5 --retry-connrefused "$page" | grep -q "It runs"; then echo "The page does not answer." >&2; exit 1; fi
  say "Open $page"
else
  job=hello
  say "Containers need root: running a plain process. For a container: sudo make demo"
  examples=$here/../examples # of a package
  [ -d "$examples" ] || examples=$here/../../../examples
  sed 's/"exec"/"raw_exec"/' "$examples/hello.hcl" | "$steppe" job run -
fi

if ! curl -fsS "$STEPPE_ADDR/ui/" | grep -q '<title>Steppe'; then echo "The console does not answer." >&2; exit 1; fi
say "The console is at $STEPPE_ADDR/ui/ and the manual at $STEPPE_ADDR/docs/"

if [ -n "${ONCE:-}" ]; then
  "$steppe" job stop -yes "$job" >/dev/null
  say "All of it worked."
  exit 0
fi

say "The agent is at $STEPPE_ADDR. In another terminal, try:"
cat <<END
  export STEPPE_ADDR=$STEPPE_ADDR PATH=$(dirname "$steppe"):\$PATH
  steppe ps                        what runs, and where its ports are
  steppe top                       the same, live
  steppe route list                the URLs that the ingress serves
  steppe run nginx -domain nginx.localhost
                                   an image from the internet, at a name of its own
  steppe logs -f -job $job
  steppe job scale $job 3         three instead of one
  steppe job init                  write a job file of your own
  steppe job stop $job
Ctrl-C here stops everything and removes it.
END
wait "$agent"
