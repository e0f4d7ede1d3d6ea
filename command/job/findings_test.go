package job

import (
	"bytes"
	"cmp"
	"fmt"
	"strings"
	"testing"
)

// Each finding has its line: 2 is the job's, 4 the group's, 6 the driver, 8 its config, 10 the task's.
func TestValidateFinds(t *testing.T) {
	const file = "job \"a\" {\n%s\ngroup \"g\" {\n%s\ntask \"t\" {\ndriver = %s\nconfig {\n%s\n}\n%s\n}\n}\n}\n"
	const check = "service {\ncheck {\ntype = \"script\"\ncommand = \"x\"\ninterval = \"5s\"\ntimeout = \"1s\"\n}\n}"
	for _, c := range []struct {
		job, group, driver, config, task string
		exit, line                       int
		want                             string // "" = nothing is said
	}{
		{group: "network {\nport \"a-b\" {}\n}", task: `env { A = NOMAD_DC }`, config: `command = "${A} ${HOME} ${NOMAD_PORT_a_b} ${attr.x.y} $$${B} %%{c}"`},
		{group: "restart {\nattempts = -1\nmode = \"delay\"\n}", task: "kill_timeout = 5000000000"},
		{config: `comand = "x"`, exit: 1, line: 8, want: `Did you mean "command"`},
		{config: "command = \"x\"\nargs = \"y\"", exit: 1, line: 9, want: "args of driver exec"},
		{driver: `"docker"`, exit: 1, line: 7, want: `"image" is required`},
		{driver: `"docker"`, config: "image = \"x\"\nmount { tpe = 1 }\nmount {}", exit: 1, line: 9, want: "mount[0].tpe"},
		{driver: `"docker"`, config: "image = \"x\"\nimage_pull_timeout = 30", exit: 1, line: 9, want: `such as "30s"`},
		{config: "command = \"x\"\nwork_dir = \"here\"", exit: 1, line: 9, want: "absolute path"},
		{driver: `"docker"`, config: "image = \"x\"\nshm_size = 64", line: 9, want: `write "64m"`},
		{driver: `"podman"`, config: "image = \"x\"\nselinux_opts = []", line: 9, want: "selinux_opts"},
		{driver: `"raw-exec"`, exit: 1, line: 6, want: "unknown driver"},
		{driver: `"dokcer"`, exit: 1, line: 6, want: "unknown driver"},
		{driver: `"exec2"`, line: 6, want: "needs a node with that plugin"},
		{driver: "exec", exit: 1, line: 6, want: `write "exec"`},
		{job: "datacenters = [dc1]", line: 2, want: "becomes the text ${dc1}"},
		{config: `command = "$${X}"`, line: 8, want: "write $$${X} in a job file"},
		{config: `command = "$${X:-1}"`, exit: 1, line: 8, want: "write $$${...}"},
		{config: `command = "${NOMAD_PORT_http}"`, line: 8, want: `no variable "NOMAD_PORT_http"`},
		{task: "kill_timeout = 30", line: 10, want: `means 30ns: write "30s"`},
		{task: "resources { memory = 536870912 }", line: 10, want: "write 512"},
		{task: "resources { disk = 64 }", line: 10, want: "disk of task"},
		{task: "resources { iops = 5 }", line: 10, want: "no effect"},
		{task: "restart { attempts = 500 }", line: 10, want: "never fails"},
		{group: "restart { attempts = -1 }", line: 4, want: "without limit"},
		{job: `constraint { attribute = "${attr.x}" }`, exit: 1, line: 2, want: "value is missing"},
		{task: `lifecycle { hook = "prestart" }`, exit: 1, line: 3, want: "main task"},
		{group: check, exit: 1, line: 5, want: "needs a task"},
		{task: check},
		{job: "vault {}", line: 2, want: "vault: the values come from Steppe's variables"},
		{group: "consul {}", task: "template {\ndestination = \"x\"\ndata = \"a\\n {{ nomadVr 1 }}\"\n}", exit: 1, line: 12, want: "line 2, column 5"},
		{task: `scaling "cpu" { max = 5 }`, line: 10, want: "has no effect"},
		{task: `action "flush-2" { command = "x" }`},
		{task: `action "a b" { command = "x" }`, exit: 1, line: 10, want: "not a name for an action"},
		{task: `action "a" { command = "" }`, exit: 1, line: 10, want: "has no command"},
		{task: strings.Repeat("action \"a\" { command = \"x\" }\n", 2), exit: 1, line: 10, want: "two actions"},
		{task: "identity { ttl = \"1s\" }", exit: 1, line: 10, want: "must be at least 2s"},
	} {
		text := fmt.Sprintf(file, c.job, c.group, cmp.Or(c.driver, `"exec"`), cmp.Or(c.config, `command = "x"`), c.task)
		var out, said bytes.Buffer
		exit := Validate.Run([]string{"-"}, strings.NewReader(text), &out, &said)
		found := c.want == "" && said.Len() == 0
		for line := range strings.Lines(said.String()) {
			found = found || strings.Contains(line, fmt.Sprintf("stdin:%d:", c.line)) && strings.Contains(line, c.want)
		}
		if exit != c.exit || !found {
			t.Errorf("%+v: exit %d\n%s", c, exit, &said)
		}
	}
}
