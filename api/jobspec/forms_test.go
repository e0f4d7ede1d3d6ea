package jobspec

import (
	"encoding/json"
	"strings"
	"testing"
)

const nativeForm = `
variable "ports" {
  type    = list(string)
  default = ["http"]
}
job "a" {
  type = "batch"
  meta { type = "string" }
  group "g" {
    scaling {
      policy {
        check "c" {
          strategy "s" { target = 1 }
        }
      }
    }
    network {
      dynamic "port" {
        for_each = var.ports
        iterator = p
        labels   = [p.value]
        content {}
      }
    }
    task "t" {
      driver = "docker"
      env { A = "1" }
      config {
        command = <<EOF
one
EOF
        mounts = [{ type = "bind", bind_options = { propagation = "rshared" } }]
        dynamic "mount" {
          for_each = var.ports
          content { target = mount.value }
        }
      }
    }
  }
}
`

// Every form of a file gives the same job.
func TestFormsAgree(t *testing.T) {
	parse := func(text string) *File {
		f, err := Parse("job", []byte(text), Options{})
		if err != nil || len(f.Warnings) > 0 {
			t.Fatalf("%v, %+v", err, f)
		}
		return f
	}
	job := parse(nativeForm).Job
	if got := part(t, job, "TaskGroups.0.Tasks.0.Config.mounts.0.bind_options"); got != `{"propagation":"rshared"}` {
		t.Errorf("a map in a list became %s", got)
	}
	want, _ := json.Marshal(job)
	const config = `"command": "one\n", "mounts": [{"type": "bind", "bind_options": {"propagation": "rshared"}}]`
	for name, text := range map[string]string{
		"Windows": "\ufeff" + strings.ReplaceAll(nativeForm, "\n", "\r\n"),
		"UTF-16":  "\xff\xfe" + strings.Join(strings.Split(nativeForm, ""), "\x00") + "\x00",
		"objects": `{"variable": {"ports": {"type": "list(string)", "default": ["http"]}}, "variable": {"b": {"default": 1}},
			"job": {"a": {"type": "batch", "meta": {"//": "a comment", "type": "string"}, "update": null, "group": {"g": {
			"scaling": {"policy": {"check": {"c": {"strategy": {"s": {"target": 1}}}}}},
			"network": {"port": {"http": {}}},
			"task": {"t": {"driver": "docker", "env": {"A": 1}, "config": {` + config + `, "mount": {"target": "http"}}}}}}}}}`,
		"lists": `{"variable": {"ports": [{"type": "${list(string)}", "default": ["http"]}]},
			"job": [{"a": [{"type": "batch", "meta": [{"type": "string"}], "group": {"g": [{
			"scaling": [{"policy": [{"check": {"c": [{"strategy": {"s": [{"target": 1}]}}]}}]}],
			"network": [{"dynamic": {"port": [{"for_each": "${var.ports}", "iterator": "${p}", "labels": ["${p.value}"], "content": [{}]}]}}],
			"task": {"t": [{"driver": "docker", "env": [{"A": "1"}], "config": [{` + config + `,
			"dynamic": {"mount": [{"for_each": "${var.ports}", "content": [{"target": "${mount.value}"}]}]}}]}]}}]}}]}]}`,
	} {
		if got, _ := json.Marshal(parse(text).Job); string(got) != string(want) {
			t.Errorf("%s:\n%s\nwant\n%s", name, got, want)
		}
	}
}

func TestVariableFilesAsSaved(t *testing.T) {
	parse := func(vars string) (*File, error) {
		return Parse("job", []byte("variable \"a\" {}\njob \"j\" { name = var.a }"), Options{VarFiles: []Source{{"vars", []byte(vars)}}})
	}
	if f, err := parse("\ufeffa = <<E\r\nx\r\nE"); err != nil || f.Job.Name != "x\n" {
		t.Errorf("%+v, %v", f, err)
	}
	if _, err := parse("a =\u00a01"); err == nil || !strings.HasPrefix(err.Error(), "vars:1:4: a no-break space") {
		t.Error(err)
	}
}
