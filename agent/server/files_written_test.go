package server_test

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"golang.org/x/tools/txtar"

	"github.com/steppe-project/steppe/model/kinds"
)

const writtenFiles = `
-- main.hcl --
# Ours.
set "all" {}
-- apps/shop.hcl --
locals { image = "app:1" }

# The data of the shop.
database "orders" { engine = "postgres" }

app "web" {
  image = local.image # never latest
  start = "serve --password planted-argument"
  secrets { KEY = "planted-setting" }
  plain_env { CACHE_KEY = "v2" }
  uses "orders" {}
  cron "report" {
    schedule = "@daily"
    command  = ["report", "planted-setting"]
  }
}
-- apps/worker.nomad.hcl --
# A job of its own.
job "worker" {
  task "t" {
    driver = "docker"
    config {
      image = "app:1"
      args  = ["--token", "planted-word"]
    }
    template {
      destination = "local/env"
      data        = <<EOT
API_TOKEN=planted-template
EOT
    }
  }
}
`

func TestFilesComeBackAsWritten(t *testing.T) {
	withCommands(t, func(t *testing.T) {
		m, files := emptyCluster(t, 1, 8000), txtar.Parse([]byte(writtenFiles)).Files
		for _, f := range files {
			writeFile(t, "cluster/"+f.Name, string(f.Data))
		}
		m.exits(1, "steppe plan cluster")
		m.exits(0, "steppe apply cluster")
		m.exits(0, "steppe export first")
		for _, f := range files {
			want := regexp.MustCompile(`planted-\w+|v2`).ReplaceAllString(string(f.Data), "SEALED")
			got, _ := os.ReadFile("first/" + f.Name)
			if kinds.SealedValues().ReplaceAllString(string(got), "SEALED") != want {
				t.Errorf("%s is not as it was written:\n%s", f.Name, textOf(t, "first"))
			}
		}
		m.exits(0, "steppe plan first")
		m.exits(0, "steppe apply cluster")
		m.exits(0, "steppe export again")
		if textOf(t, "again") != textOf(t, "first") {
			t.Errorf("the same secrets have other texts:\n%s", textOf(t, "again"))
		}

		// A file that no longer describes the cluster is made anew, in its place.
		m.succeed("steppe app stop web")
		m.exits(0, "steppe export stopped")
		if text, _ := os.ReadFile("stopped/apps/shop.hcl"); !regexp.MustCompile(`stopped += true`).Match(text) || strings.Contains(string(text), "planted") {
			t.Errorf("want the stopped app, without its secrets:\n%s", textOf(t, "stopped"))
		}
		isStopped := func(want bool) {
			t.Helper()
			if got := m.state().Job("default", "web").Stop; got != want {
				t.Errorf("the app is stopped: %v, want %v", got, want)
			}
		}
		m.exits(0, "steppe plan -prune stopped")
		isStopped(true)
		m.comesTrue("first")
		isStopped(false)
		m.comesTrue("stopped")
		isStopped(true)

		text, _ := os.ReadFile("stopped/apps/shop.hcl")
		writeFile(t, "stopped/apps/shop.hcl", strings.Replace(string(text), "@daily", "@hourly", 1))
		if plan := m.exits(1, "steppe plan stopped"); !strings.Contains(plan, "wait until stopped is taken out") {
			t.Errorf("the plan is silent about a stopped app's change:\n%s", plan)
		}
		m.exits(0, "steppe apply stopped")
		isStopped(true)
	})
}

func TestFilesComeBackWithTheirNamespace(t *testing.T) {
	withCommands(t, func(t *testing.T) {
		m := emptyCluster(t, 1, 8000)
		m.succeed("steppe namespace apply crew")
		writeFile(t, "team/web.hcl", "# Ours.\n"+appBlock("site", 1, 32, "a"))
		m.exits(0, "steppe apply -namespace crew team")
		m.exits(0, "steppe export -namespace crew out")
		if text := textOf(t, "out"); !strings.Contains(text, "# Ours.") {
			t.Errorf("the file is made anew:\n%s", text)
		}
		m.exits(0, "steppe plan out")
		m.succeed("steppe env set -namespace crew site CODE=b")
		m.exits(0, "steppe export -namespace crew out")
		m.exits(0, "steppe plan out")
	})
}

func TestExportWritesNoFileThatReadsOthers(t *testing.T) {
	withCommands(t, func(t *testing.T) {
		m := emptyCluster(t, 1, 8000)
		const read = `try(file("/nowhere/token"), "none")`
		writeFile(t, "team/all.hcl", "set \"all\" {}\napp \"web\" {\n image = \"app:1\"\n env { A = "+read+" }\n}\n")
		writeFile(t, "team/job.hcl", strings.Replace(jobBlock("job", 50, 1, 16), "driver =", "env { A = "+read+" }\ndriver =", 1))
		m.exits(0, "steppe apply team")
		m.exits(0, "steppe export all")
		if text := textOf(t, "all"); strings.Contains(text, "/nowhere") {
			t.Errorf("whoever applies this gives away a file:\n%s", text)
		}
	})
}

func TestASealedValueStaysSealed(t *testing.T) {
	withCommands(t, func(t *testing.T) {
		m := emptyCluster(t, 1, 8000)
		sealed := strings.TrimSpace(m.exitsAfter("planted word", 0, "steppe seal job web")) // nothing about it looks secret
		job := strings.Replace(jobBlock("web", 50, 1, 16), "driver =", "env { A = \"a "+sealed+".\" }\ndriver =", 1)
		writeFile(t, "cluster/all.hcl", "set \"all\" {}\n"+job)
		m.exits(0, "steppe apply cluster")
		if got := m.state().Job("default", "web").TaskGroups[0].Tasks[0].Env["A"]; got != "a planted word." {
			t.Errorf("the task gets %q", got)
		}
		m.succeed("steppe job scale web 2")
		writeFile(t, "other/all.hcl", "set \"all\" {}\n"+jobBlock("web", 50, 1, 16))
		m.exits(1, "steppe plan other")
		m.succeed("steppe set web -memory 24m")
		m.exits(0, "steppe export all")
		if text := textOf(t, "all"); strings.Contains(text, "planted") {
			t.Errorf("it is exported in clear:\n%s", text)
		}
	})
}
