package compose

import (
	"os"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/steppe-project/steppe/api/convert"
)

// keyCase is a part of the service "web", from line 4 of its file on, and a part of the report or the job file that
// it must give. The meaning of each key is that of the Compose Specification.
type keyCase struct{ yaml, want string }

func convertService(t *testing.T, yaml string) string {
	t.Helper()
	must(t, os.WriteFile("c.yaml", []byte("services:\n  web:\n    image: app:2\n    "+yaml+"\n"), 0o600))
	return outcome(t, convert.Options{Env: []string{"SHELL_VALUE=from-shell", "EMPTY="}}, "c.yaml")
}

const db = "\n  db: {image: db"

var mappedKeys = map[string][]keyCase{
	"process": {
		{`command: sh -c 'echo "a b"'`, `args = ["sh", "-c", "echo \"a b\""]`},
		{`command: ["echo", "$$HOME"]`, `args = ["echo", "$HOME"]`},
		{"entrypoint: /init -v", `entrypoint = ["/init", "-v"]`},
		{"working_dir: /app", `work_dir = "/app"`},
		{"user: 1000:100", `user = "1000:100"`},
		{"stop_grace_period: 20s", `kill_timeout = "20s"`},
		{"stop_grace_period: 1h30m", "max_kill_timeout is raised to 1h30m"},
		{"stop_signal: quit", `kill_signal = "SIGQUIT"`},
		{"stdin_open: true", "interactive = true"},
		{"read_only: true", "readonly_rootfs = true"},
		{"pull_policy: always", "force_pull = true"},
		{"pull_policy: daily", "pull_policy: a node pulls an image when it lacks it"},
		{"logging: {driver: none}", `logging { type = "none" }`},
		{"labels: [a.b=c]", `"a.b" = "c"`},
	},
	"GPUs": {
		{"gpus: all", `device "gpu" { count = 1 }`},
		{"gpus: all", "one GPU, not all"},
		{"runtime: nvidia\n    gpus: [{driver: nvidia, count: 2}]", `device "nvidia/gpu" { count = 2 }`},
		{"deploy: {resources: {reservations: {devices: [{capabilities: [gpu], device_ids: ['0', '3']}]}}}", `device "gpu" { count = 2 }`},
	},
	"environment": {
		{"environment: [A=b=c]", `A = "b=c"`},
		{"environment: {A: 1, B: 'true', C: ''}", `A = "1" B = "true" C = ""`},
		{"environment: {A: e\u0301}", "\"A\":\"e\u0301\""},
		{"environment: [SHELL_VALUE]", `SHELL_VALUE = "from-shell"`},
		{"environment: {DB_PASSWORD: hunter2}", `"DB_PASSWORD":"hunter2"`},
		{"env_file: [one.env, two.env]", `{ A = "2" B = "1" }`},
		{"env_file: one.env\n    environment: {B: own}", `B = "own"`},
		{"env_file: [{path: absent.env, required: false}, two.env]", `{ A = "2" }`},
		{"env_file: quoted.env", `{ A = "x y" B = "$HOME" C = "a\nb" D = "d" }`},
		{"env_file: [{path: raw.env, format: raw}]", `{ A = "\"$x\"" }`},
	},
	"interpolation": {
		{"user: ${UNSET:-a}-${EMPTY:-b}-${EMPTY-c}-${UNSET-d}", `user = "a-b--d"`},
		{"user: x${SHELL_VALUE:+set}${UNSET:+unset}", `user = "xset"`},
		{"user: ${UNSET:-${DOT_ENV}}", `user = "from-file"`},
		{"user: $SHELL_VALUE", `user = "from-shell"`},
	},
	"ports and names": {
		{"ports: ['8080:80']", "to = 80 static = 8080"},
		{"ports: [80]", `port "p80" { to = 80 protocol = "tcp" }`},
		{"ports: ['0.0.0.0:8080:80/tcp']", "to = 80 static = 8080"},
		{"ports: ['8000-8001:80-81']", "to = 81 static = 8001"},
		{"ports: [{target: 80, published: '8080', protocol: udp}]", "to = 80 static = 8080"},
		{"ports: ['8080:80']\n    deploy: {replicas: 2}", "node_port = 8080"},
		{"expose: [3000]", `port = "3000"`},
		{"hostname: www", `hostname = "www"`},
		{"networks: {default: {aliases: [site]}}", `name = "site"`},
		{"extra_hosts: ['db=192.0.2.1']", `extra_hosts = ["db:192.0.2.1"]`},
		{"dns_search: example.org", `dns_search_domains = ["example.org"]`},
		{"network_mode: host", `network_mode = "host"`},
		{"network_mode: none", `network_mode = "none"`},
		{"expose: [80]\n    deploy: {endpoint_mode: dnsrr}", "headless = true"},
	},
	"storage": {
		{"volumes: ['data:/d']\nvolumes: {data: }", `source = "p_data"`},
		{"volumes: ['data:/d:ro']\nvolumes: {data: }", `destination = "/d" read_only = true`},
		{"volumes: ['data:/d']\nvolumes: {data: {name: mine}}", `source = "mine"`},
		{"volumes: ['/srv/media:/media:ro']", `"/srv/media:/media:ro"`},
		{"tmpfs: /run", `tmpfs = ["/run"]`},
		{"volumes: [{type: tmpfs, target: /t, tmpfs: {size: 1m}}]", "1048576"},
		{"secrets: [s]\nsecrets: {s: {file: two.env}}", ":/run/secrets/s:ro"},
		{"secrets: [{source: s, target: key, mode: 0400}]\nsecrets: {s: {file: two.env}}", ":/run/secrets/key:ro"},
		{"configs: [c]\nconfigs: {c: {content: text}}", ":/c:ro"},
	},
	"restarts": {
		{"restart: 'no'", "restart { attempts = 0 }"},
		{"restart: always", "restart { attempts = -1"},
		{"restart: unless-stopped", "restart { attempts = -1"},
		{"restart: on-failure:3", "restart { attempts = 3"},
		{"deploy: {restart_policy: {condition: on-failure, delay: 7s, max_attempts: 4}}", `restart { attempts = 4 delay = "7s"`},
		{"deploy: {restart_policy: {condition: any, delay: 5s, max_attempts: 3, window: 2m}}", `restart { attempts = 3 delay = "5s" interval = "2m`},
		{"deploy: {restart_policy: {condition: any, delay: 5s, max_attempts: 3, window: 10s}}", `restart { attempts = -1`},
		{"restart: always\n    deploy: {restart_policy: {condition: none}}", "restart { attempts = 0 }"},
		{"restart: always\n    deploy: {mode: replicated-job}", "a batch job restarts only after a failure"},
	},
	"health and order": {
		{"healthcheck: {test: [CMD, curl, -f, localhost]}", `command = "curl" args = ["-f", "localhost"]`},
		{"healthcheck: {test: 'a || exit 1'}", `command = "/bin/sh" args = ["-c", "a || exit 1"]`},
		{"healthcheck: {test: [CMD-SHELL, up]}", `interval = "30s" timeout = "30s"`},
		{"healthcheck: {test: up, interval: 5s, timeout: 2s}", `interval = "5s" timeout = "2s"`},
		{"healthcheck: {test: up, retries: 7}", "failures_before_critical = 7"},
		{"healthcheck: {test: up, start_period: 10m, start_interval: 1s}", `"steppe.start_interval" = "1s" "steppe.start_period" = "10m0s"`},
		{"healthcheck: {test: up}", `"steppe.start_period" = "0s"`},
		{"healthcheck: {start_interval: 2s}", `meta = { "steppe.start_interval" = "2s" }`},
		{"network_mode: service:db\n    depends_on: {db: {condition: service_healthy}}" + db + ", healthcheck: {test: up}}", `"steppe.awaits" = "db"`},
		{"depends_on: [db]" + db + "}", `job = "db" condition = "started"`},
		{"depends_on: {db: {condition: service_healthy}}" + db + ", healthcheck: {test: up}}", `job = "db" condition = "healthy"`},
		{"depends_on: {db: {condition: service_completed_successfully}}" + db + "}", `job "db" { type = "batch"`},
		{"depends_on: {db: {condition: service_started, required: false}}" + db + ", profiles: [x]}", "it is optional, and its profile is off"},
		{"depends_on: {db: {condition: service_started, required: false}}" + db + "}", `"steppe.optional" = "db"`},
	},
	"resources": {
		{"mem_limit: 512m", "memory_hard_limit = 512"},
		{"mem_limit: 32m", "resources { memory = 32 }"},
		{"mem_reservation: 1g", "resources { memory = 1024 }"},
		{"deploy: {resources: {limits: {memory: 1G, pids: 50}}}", "memory_hard_limit = 1024 pids_limit = 50"},
		{"deploy: {resources: {reservations: {cpus: '0.25', memory: 128M}}}", "memory = 128 cpu = 250"},
		{"cpu_shares: 2048", "cpu = 200"},
		{"shm_size: 1gb", "shm_size = 1073741824"},
		{"ulimits: {nproc: 100, nofile: {soft: 1, hard: 2}}", `nofile = "1:2" nproc = "100:100"`},
		{"sysctls: [net.core.somaxconn=1024]", `"net.core.somaxconn" = "1024"`},
	},
	"privileges": {
		{"privileged: true", "allow_privileged = true"},
		{"pid: host", `pid_mode = "host"`},
		{"ipc: host", `ipc_mode = "host"`},
		{"cap_add: [NET_ADMIN]", `allow_caps = [..., "net_admin"]`},
		{"cap_add: [CHOWN]\n    cap_drop: [ALL]", `cap_add = ["CHOWN"] cap_drop = ["ALL"]`},
		{"security_opt: ['no-new-privileges:true']", `security_opt = ["no-new-privileges:true"]`},
		{"security_opt: [systempaths=unconfined]", "allow_privileged = true"},
		{"devices: [/dev/dri]", `devices = ["/dev/dri:/dev/dri:rwm"]`},
		{"group_add: [video, 44]", `group_add = ["video", "44"]`},
	},
	"deploy": {
		{"deploy: {replicas: 3}", "count = 3"},
		{"deploy: {replicas: 0}", "count = 0"},
		{"deploy: {replicas: 4, update_config: {parallelism: 0}}", "max_parallel = 4"},
		{"deploy: {update_config: {failure_action: rollback}}", "auto_revert = true"},
		{"deploy: {update_config: {failure_action: continue}}", "a failure halts the update"},
		{"deploy: {replicas: 2, update_config: {order: start-first}}", "canary = 2 auto_promote = true"},
		{"ports: ['127.0.0.1:80:80']\n    deploy: {update_config: {order: start-first}}", "the old instance stops first"},
		{"deploy: {placement: {constraints: [node.labels.zone != a]}}", `attribute = "${meta.zone}" operator = "!=" value = "a"`},
		{"deploy: {placement: {constraints: [node.platform.arch==x86_64]}}", `attribute = "${attr.cpu.arch}" value = "amd64"`},
		{"deploy: {placement: {preferences: [{spread: node.labels.zone}]}}", `spread { attribute = "${meta.zone}" }`},
		{"deploy: {placement: {max_replicas_per_node: 2}}", `operator = "distinct_property" value = "2"`},
		{"platform: linux/arm64/v8", `attribute = "${attr.cpu.arch}" value = "arm64"`},
		{"build: {context: ., dockerfile: Other, target: prod}", "-f Other --target prod"},
	},
}

func TestMappedKeys(t *testing.T) {
	inProject(t, map[string]string{
		".env": "DOT_ENV=from-file\nSHELL_VALUE=from-file\n", "one.env": "A=1\nB=1\n", "two.env": "A=2\n", "raw.env": `A="$x"`,
		"quoted.env": "# comment\n\nA=\"x y\" # comment\nB='$HOME'\nC=\"a\\nb\"\nexport D=d # comment\n",
	})
	for name, cases := range mappedKeys {
		t.Run(name, func(t *testing.T) {
			for _, c := range cases {
				got := strings.Join(strings.Fields(convertService(t, c.yaml)), " ")
				if !strings.Contains(got, c.want) || strings.Contains(got, "refused c.yaml") || strings.HasPrefix(got, "error") {
					t.Errorf("%s\nwant %s, and no refusal; got %s", c.yaml, c.want, got)
				}
			}
		})
	}
}

// A refusal has the line and the name of its key, and says what to write instead.
func TestRefusedKeys(t *testing.T) {
	inProject(t, nil)
	for _, c := range []struct{ yaml, key, advice string }{
		{"entrypoint: []", "entrypoint", "write the program in command"},
		{"logging: {driver: syslog}", "logging.driver", "write json-file or local or none"},
		{"runtime: nvidia", "runtime", "write runc"},
		{"platform: windows/amd64", "platform", "write linux"},
		{"gpus: [{driver: other, count: 1}]", "gpus", "write nvidia or amd"},
		{"deploy: {resources: {reservations: {devices: [{capabilities: [tpu]}]}}}", "deploy.resources.reservations.devices", "only GPUs"},
		{"devices: [vendor.com/gpu=all]", "devices", "a path in /dev"},
		{"security_opt: [seccomp=own.json]", "security_opt", "seccomp=unconfined"},
		{"mac_address: '02:00:00:00:00:01'", "mac_address", "use the service's name"},
		{"domainname: example.org", "domainname", "in hostname"},
		{"post_start: [{command: x}]", "post_start", "move it to the entrypoint"},
		{"volumes: ['/var/run/docker.sock:/var/run/docker.sock']", "volumes", "no Docker API"},
		{"network_mode: container:other", "network_mode", "move both into one project"},
		{"ipc: service:db" + db + "}", "ipc", "also write network_mode: service:db"},
		{"restart: sometimes", "restart", "write always or unless-stopped"},
		{"depends_on: {db: {condition: service_healthy}}" + db + ", healthcheck: {disable: true}}", "depends_on.db", "give db a healthcheck"},
		{"depends_on: {db: {condition: service_healthy}}" + db + ", deploy: {mode: replicated-job}}", "depends_on.db", "service_completed_successfully"},
		{"deploy: {placement: {constraints: [node.ip == 10.0.0.1]}}", "deploy.placement.constraints", "write node.labels.NAME"},
		{"deploy: {placement: {preferences: [{spread: node.ip}]}}", "deploy.placement.preferences", "write node.labels.NAME"},
	} {
		got := convertService(t, c.yaml)
		names := func(line string) bool {
			return strings.HasPrefix(line, "refused c.yaml:4: service web: "+c.key+": ") && strings.Contains(line, c.advice)
		}
		if !slices.ContainsFunc(strings.Split(got, "\n"), names) {
			t.Errorf("%s\nwant a refusal of %s with %q, got:\n%s", c.yaml, c.key, c.advice, got)
		}
	}
}

// compose-go reads the env file of an included project itself, and its errors quote the line.
func TestBadEnvFileOfInclude(t *testing.T) {
	inProject(t, map[string]string{"c.yaml": "include: [data/part.yaml]\n", "data/part.yaml": "services: {db: {image: db}}\n"})
	for text, want := range map[string]string{
		"A=1\nB!=hunter2\n":    "error data/.env:2: the line is not NAME=value",
		"A='hunter2":           "error data/.env:1: the line is not NAME=value",
		"A=hunter2${\n":        "error data/.env:1: a ${...} in the file is malformed",
		inUTF16("A=hunter2\n"): "save the file as UTF-8",
	} {
		must(t, os.WriteFile("data/.env", []byte(text), 0o600))
		contains(t, outcome(t, convert.Options{}, "c.yaml"), want)
	}
}

func inUTF16(text string) string {
	out := []byte{0xff, 0xfe}
	for _, unit := range utf16.Encode([]rune(text)) {
		out = append(out, byte(unit), byte(unit>>8))
	}
	return string(out)
}

// The encoding of a project's files changes neither the jobs nor the lines in the report.
func TestEncodings(t *testing.T) {
	files := map[string]string{
		"c.yaml": "include: [data/part.yaml]\nservices:\n  web:\n    extends: {file: base.yaml, service: base}\n    image: app:${TAG}\n" +
			"    env_file: app.env\n    mem_swappiness: 1\n    command:\n      - |\n        echo é\n        exit\n",
		"base.yaml":      "services:\n  base:\n    user: www\n",
		"data/part.yaml": "services:\n  db:\n    image: db\n",
		".env":           "TAG=2\n",
		"app.env":        "A=1\nB=\"two\nlines\"\n",
	}
	inProject(t, files)
	want := outcome(t, convert.Options{}, "c.yaml")
	contains(t, want, `image = "app:2"`, `user = "www"`, `job "db"`, "c.yaml:7: service web: mem_swappiness", `{ A = "1" B = "two\nlines" }`)
	crlf := func(text string) string { return strings.ReplaceAll(text, "\n", "\r\n") }
	for name, encode := range map[string]func(string) string{
		"CRLF":         crlf,
		"BOM":          func(text string) string { return "\ufeff" + text },
		"BOM and CRLF": func(text string) string { return "\ufeff" + crlf(text) },
		"UTF-16":       func(text string) string { return inUTF16(crlf(text)) },
	} {
		for file, text := range files {
			must(t, os.WriteFile(file, []byte(encode(text)), 0o600))
		}
		if got := outcome(t, convert.Options{}, "c.yaml"); got != want {
			t.Errorf("%s:\n%s\nwant:\n%s", name, got, want)
		}
	}
}

// Anchors, aliases and merge keys give the same jobs as the file written out in full.
func TestAnchors(t *testing.T) {
	inProject(t, nil)
	jobs := func(text string) string {
		must(t, os.WriteFile("c.yaml", []byte(text), 0o600))
		got := outcome(t, convert.Options{}, "c.yaml")
		_, jobs, found := strings.Cut(got, "\njob ")
		if !found {
			t.Fatalf("%s\ngives no job: %s", text, got)
		}
		return jobs
	}
	for _, c := range []struct{ name, short, full string }{
		{"scalar", "x-i: &i app\nservices: {a: {image: *i}}", "services: {a: {image: app}}"},
		{"list", "x-p: &p ['80:80']\nservices: {a: {image: app, ports: *p}}", "services: {a: {image: app, ports: ['80:80']}}"},
		{"whole service", "services: {a: &a {image: app}, b: *a}", "services: {a: {image: app}, b: {image: app}}"},
		{"own key wins", "x-d: &d {image: app, user: x}\nservices: {a: {user: z, <<: *d}}", "services: {a: {image: app, user: z}}"},
		{"first merge wins", "x-1: &a {user: x}\nx-2: &b {user: z, image: app}\nservices: {a: {<<: [*a, *b]}}", "services: {a: {image: app, user: x}}"},
		{
			"merged environment",
			"x-e: &e {A: 1, B: 1}\nservices: {a: {image: app, environment: {<<: *e, B: 2}}}",
			"services: {a: {image: app, environment: {A: 1, B: 2}}}",
		},
		{
			"a merge is shallow",
			"x-d: &d {image: app, environment: {A: 1}}\nservices: {a: {<<: *d, environment: {B: 2}}}",
			"services: {a: {image: app, environment: {B: 2}}}",
		},
	} {
		if got, want := jobs(c.short), jobs(c.full); got != want {
			t.Errorf("%s:\n%s\nwant:\n%s", c.name, got, want)
		}
	}
}

func TestComposeFileVariable(t *testing.T) {
	for _, c := range []struct {
		dotEnv      string
		shell, want []string
	}{
		{dotEnv: "A=1"},
		{dotEnv: "COMPOSE_FILE=a.yaml:b.yaml\r\n", want: []string{"a.yaml", "b.yaml"}},
		{dotEnv: "COMPOSE_FILE=a.yaml", shell: []string{"COMPOSE_FILE=/srv/c.yaml"}, want: []string{"/srv/c.yaml"}},
		{dotEnv: "COMPOSE_PATH_SEPARATOR=,\nCOMPOSE_FILE=a:b.yaml,c.yaml", want: []string{"a:b.yaml", "c.yaml"}},
	} {
		inProject(t, map[string]string{".env": c.dotEnv})
		got, err := Files(".", convert.Options{Env: c.shell})
		if err != nil || !slices.Equal(got, c.want) {
			t.Errorf("%q and %q: got %q, %v; want %q", c.dotEnv, c.shell, got, err, c.want)
		}
	}
}

func TestChangedDependencyRestartsThoseThatAsk(t *testing.T) {
	inProject(t, nil)
	for yaml, restarts := range map[string]bool{
		"depends_on: {db: {condition: service_started, restart: true}}": true,
		"depends_on: [db]": false,
		"links: [db]":      false,
	} {
		web := func(version string) string {
			_, job, _ := strings.Cut(convertService(t, yaml+db+version+"}"), `job "web"`)
			return job
		}
		if got := web("1") != web("2"); got != restarts || web("1") == "" {
			t.Errorf("%s: the job changes with its dependency: %v", yaml, got)
		}
	}
}
