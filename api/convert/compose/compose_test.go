package compose

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/api/jobspec"
	"github.com/steppe-project/steppe/model"
	jobrules "github.com/steppe-project/steppe/model/rules"
)

var update = flag.Bool("update", false, "write the golden files")

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// outcome is the error, or the report, jobs and variables. Only variables may hold the password hunter2.
func outcome(t *testing.T, o convert.Options, files ...string) string {
	t.Helper()
	var sources []convert.Source
	for _, name := range files {
		data, err := os.ReadFile(name)
		must(t, err)
		sources = append(sources, convert.Source{Name: name, Data: data})
	}
	var out strings.Builder
	r, err := Convert(sources, o)
	if err != nil {
		r = new(convert.Result)
		fmt.Fprintln(&out, "error", err)
	}
	for _, n := range r.Notes {
		fmt.Fprintf(&out, "%s %s: %s\n", n.Verdict, n.Place, n.Text)
	}
	for _, j := range r.Jobs {
		f, err := jobspec.Parse(j.ID+".hcl", j.HCL, jobspec.Options{})
		must(t, err)
		f.Job.Canonicalize()
		f.Job.NodePool, f.Job.Datacenters = model.DefaultNodePool, []string{"*"}
		if problems := jobrules.Problems(f.Job); len(problems) > 0 {
			t.Errorf("%v\n%s", problems, j.HCL)
		}
		fmt.Fprintf(&out, "\n%s", j.HCL)
	}
	if strings.Contains(out.String(), "hunter2") {
		t.Errorf("the password shows:\n%s", &out)
	}
	for _, v := range r.Variables {
		must(t, v.Validate())
		fmt.Fprintf(&out, "\n%s %q\n", v.Path, v.Items)
	}
	return out.String()
}

func TestGolden(t *testing.T) {
	for name, dir := range map[string]string{"shop": "../../../examples/shop/compose", "wide": "testdata/wide"} {
		got, golden := strings.ReplaceAll(outcome(t, convert.Options{}, dir+"/compose.yaml"), dir+"/", ""), "testdata/"+name+".golden"
		if *update {
			must(t, os.WriteFile(golden, []byte(got), 0o600))
		}
		want, err := os.ReadFile(golden)
		must(t, err)
		if got != string(want) {
			t.Errorf("%s differs; -update writes it:\n%s", golden, got)
		}
	}
}

func inProject(t *testing.T, files map[string]string) {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "p")
	must(t, os.MkdirAll(filepath.Join(dir, "data"), 0o700))
	t.Chdir(dir)
	for name, text := range files {
		must(t, os.WriteFile(name, []byte(text), 0o600))
	}
}

func contains(t *testing.T, got string, wants ...string) {
	t.Helper()
	for _, want := range wants {
		if !strings.Contains(strings.Join(strings.Fields(got), " "), want) {
			t.Errorf("no %q in:\n%s", want, got)
		}
	}
}

func TestFields(t *testing.T) {
	bomb := "x-0: &a0 [x]\n"
	for i := range 30 {
		bomb += fmt.Sprintf("x-%d: &a%[1]d [*a%d, *a%[2]d]\n", i+1, i)
	}
	inProject(t, map[string]string{
		"data/rows": "1", "bomb.yaml": bomb, "bad.env": "A=1\nB!=hunter2\n", "dollar.env": "A=x$hunter2\n",
		"windows.env": "\xff\xfeA\x00=\x001\x00\r\x00\n\x00",
	})
	const fails, refuses, notes = "error c.yaml:4: service a.b: ", "refused c.yaml:4: service a.b: ", "differs c.yaml:4: service a.b: "
	for _, c := range [][2]string{
		{"enviroment: {}", fails + `unknown field "enviroment": did you mean "environment"?`},
		{"replicas: 2", fails + `unknown field "replicas": check the indentation`},
		{"ports: 80", fails + "services.a.b.ports must be a list"},
		{"healthcheck: {interval: 5}", "needs a unit"},
		{"environment: [{A: hunter2}]", "without the dash"},
		{"\nvolume: {}", `did you mean "volumes"?`},
		{"stop_signal: '15'", refuses + "stop_signal"},
		{"healthcheck: {retrys: 1}", `did you mean "retries"?`},
		{"volumes: ['v:/v']", refuses},
		{"ports: ['8o']", "error c.yaml:4"},
		{"mem_limit: much", fails},
		{"depends_on: [ab]", fails + `there is no service "ab": did you mean "a.b"?`},
		{"volumes: ['vol:/v']", fails + `there is no volume "vol": declare it`},
		{"user: ${U:?}", "required variable U"},
		{"user: hunter2${", "write $$ for a dollar sign"},
		{"\ninclude: ['oci://localhost/x']", "error c.yaml:5: remote files are not fetched"},
		{"\ninclude: [bomb.yaml]", "aliases make the file too large"},
		{"\ninclude: [c.yaml]", "cycle"},
		{"\n---\n", "mapped c.yaml:2"},
		{"env_file: bad.env", "error bad.env:2"},
		{"env_file: dollar.env", "differs dollar.env:1"},
		{"env_file: windows.env", `{ A = "1" }`},
		{"env_file: absent", refuses + "env_file: absent: no such file"},
		{"ports: ['127.0.0.1:80:80']", `host_network = "loopback" static = 80`},
		{"ports: ['127.0.0.1:80:80']\n    scale: 2", `host_network = "loopback" static = 80`},
		{"ports: ['127.0.0.1:53:53', '53:53/udp']", refuses + "ports: another entry opens 53"},
		{"ports: ['192.0.2.1:80:80']", refuses + "ports: 192.0.2.1 cannot be chosen"},
		{"networks: {default: {ipv4_address: 10.0.0.2}}\n    command: 10.0.0.20", notes + "ipv4_address"},
		{"networks: {default: {ipv4_address: 10.0.0.2}}\n  z: {image: z, dns: 10.0.0.2}", refuses + "ipv4_address"},
		{"dns: 192.0.2.1\n  z: {image: z}", `dns_servers = ["192.0.2.1"]`},
		{"container_name: cc", `service { name = "cc" tags = ["all-ports"] }`},
		{"ports: ['80:80']\n    scale: 2", "ports: port 80 of every node"},
		{"expose: ['1-600']", "first 511 ports"},
		{"environment: {X_HOST: a.b, X_PORT: 81, Y: 'http://a.b/', Z: 'x://a.b:1234@c'}", "at port 80, 81 "},
		{"volumes: ['./data:/d:ro']", `map["rows":"1"]`},
		{"volumes: ['/srv/x:/d']", notes + "volumes: /srv/x is a path of the node where it first runs"},
		{"volumes: ['/run/docker.sock:/s']", "no Docker API"},
		{"volumes: ['vol:/v']\nvolumes: {vol: {external: true}}", `source = "vol" }`},
		{"secrets: [s]\nsecrets: {s: {external: true}}", "steppe var put compose/secrets/s"},
		{"secrets: [s]\nsecrets: {s: {environment: PW}}", `map["value":"hunter2"]`},
		{"tty: true\n    init: true\n    ipc: none", `init = true interactive = true tty = true`},
		{"ipc: none", `ipc_mode = "none"`},
		{"stop_signal: SIGRTMIN+3", `kill_signal = "SIGRTMIN+3"`},
		{"tmpfs: ['/t:uid=1000,gid=1000,noatime']", `tmpfs = ["/t:uid=1000,gid=1000,noatime"]`},
		{"volumes: ['vol:/v:nocopy']\nvolumes: {vol: }", `volume_path { volume = "vol" path = "." destination = "/v" } } resources { memory = 64 } service`},
		{"pull_policy: never", notes + "pull_policy: a node that lacks the image pulls it"},
		{"ports: ['5353:53/udp', '5353:80/tcp']", `port "p53" { to = 53 protocol = "udp" } port "p80" { to = 80 static = 5353 protocol = "tcp" }`},
		{"command: ['$$${DB_PASSWORD}']", `map["COMPOSE_DOLLAR_DB_PASSWORD":"$hunter2"]`},
		{"labels: {traefik.enable: 'true'}", notes + "labels: Traefik router \"default\": it has no rule"},
		{"command: 'p-a.b-1:81'", "at port 81 "},
		{"\n  web: {image: z, expose: [80], deploy: {mode: global}}",
			`service { name = "tasks.web" port = "80" virtual_port = 80 tags = ["all-ports"] headless = true }`},
		{"cgroup_parent: x", refuses + "cgroup_parent"},
		{"deploy: {mode: global}", `type = "system"`},
		{"deploy: {mode: global-job}", `type = "sysbatch"`},
		{"entrypoint: []\n    command: a b", `entrypoint = ["a", "b"]`},
		{"build: {context: data, args: {A: b c, TOKEN: hunter2}}",
			"docker build -t localhost/p-a.b:2 --build-arg 'A=b c' --build-arg TOKEN data && docker save localhost/p-a.b:2 | steppe image load -"},
		{"build: .\n  other: {image: 'app:2'}", `task "other" { driver = "docker" kill_timeout = "10s" config { image = "localhost/p-a.b:2"`},
	} {
		must(t, os.WriteFile("c.yaml", []byte("services:\n  a.b:\n    image: app:2\n    "+c[0]+"\n"), 0o600))
		contains(t, outcome(t, convert.Options{Env: []string{"PW=hunter2", "DB_PASSWORD=hunter2"}}, "c.yaml"), c[1])
	}
}

func TestMounts(t *testing.T) {
	inProject(t, map[string]string{
		"data/rows": "1", "acme.json": "", "large": strings.Repeat("x", maxCarried+1),
		"Dockerfile": "FROM x AS base\nENV HOME=/app\nWORKDIR $HOME\nFROM base\nCOPY --chown=1 \\\n . ./\nHEALTHCHECK --interval=7s CMD [\"up\"]\n",
	})
	dir, err := os.Getwd()
	must(t, err)
	for _, c := range [][2]string{
		{"volumes: ['./new/db:/d']", `path = "new/db" destination = "/d" files = "secrets/files/d" }`},
		{"volumes: ['${D:-../x}:/d']", `path = "_parent/x"`},
		{"volumes: [{type: bind, source: ./new, target: /d/}]", `path = "new"`},
		{"volumes: ['../x:/d']", `path = "_parent/x"`},
		{"volumes: ['./data:/d']", `path = "data" destination = "/d" files = "secrets/files/d"`},
		{"volumes: ['./acme.json:/acme.json']", `perms = "0600"`},
		{"volumes: ['./data:/etc/nginx/conf.d']", `"secrets/files/conf.d:/etc/nginx/conf.d:rw"`},
		{"volumes: ['./new/www:/d:ro']\n  b: {image: b, volumes: ['./new:/e']}", `path = "new/www" destination = "/d" read_only = true`},
		{"volumes: ['./new:/d:ro']", "new does not exist"},
		{"volumes: ['./app.yml:/d']", "app.yml does not exist"},
		{"volumes: [{type: bind, source: ./new, target: /d, bind: {create_host_path: false}}]", "new does not exist"},
		{"volumes: ['.:/app']", `write "` + dir + `:/app"`},
		{"volumes: ['" + dir + ":/app']", `volumes = ["` + dir + `:/app:rw"]`},
		{"volumes: ['.:/app']\n    build: .", `path = "." destination = "/app" from_image = true`},
		{"volumes: ['.:/other']\n    build: .", "cannot be copied"},
		{"volumes: ['.:/app']\n    build: {context: ., target: base}", "cannot be copied"},
		{"build: .", `command = "up" interval = "7s"`},
		{"volumes: [/static]\n  b: {image: b, volumes_from: ['a:ro']}", `volume = "a_static" destination = "/static" read_only = true`},
		{"volumes: ['./new:/d']\n  b: {image: b, volumes_from: ['a:ro']}", `path = "new" destination = "/d" read_only = true`},
		{"volumes: [{type: volume, source: vv, target: /d, volume: {subpath: x}}]\nvolumes: {vv: }", `volume = "vv" path = "x"`},
		{"volumes: ['vv:/d']\nvolumes: {vv: {driver_opts: {type: none, o: bind, device: ./new}}}", `path = "new"`},
		{"volumes: ['vv:/d']\nvolumes: {vv: {driver_opts: {type: nfs}}}", "refused c.yaml:5: volume vv: driver_opts"},
	} {
		must(t, os.WriteFile("c.yaml", []byte("services:\n  a:\n    image: app\n    "+c[0]+"\n"), 0o600))
		contains(t, outcome(t, convert.Options{}, "c.yaml"), c[1])
	}
}

func TestOverridesAndOptions(t *testing.T) {
	inProject(t, map[string]string{
		"a.yaml":   "services:\n  a: {image: '$I:$T', profiles: [x], ports: ['127.0.0.1:1:1'], volumes: ['vol:/v']}\nvolumes: {vol: }\n",
		"b.yaml":   "services:\n  a:\n    ports: !override ['2:2']\n    mem_swappiness: 1\n",
		"prod.env": "I=file\nT=file\n",
	})
	o := convert.Options{Env: []string{"T=shell"}, EnvFiles: []string{"prod.env"}, Profiles: []string{"x"}, Project: "named", Namespace: "prod"}
	contains(t, outcome(t, o, "a.yaml", "b.yaml"), `"file:shell"`, "at port 2 ", "b.yaml:4: service a: mem_swappiness", `"named_vol"`, `namespace = "prod"`)
}
