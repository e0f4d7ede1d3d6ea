package faults

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/moby/sys/mountinfo"

	"github.com/steppe-project/steppe/model"
)

// This file sets up the tests of CSI volumes. Their plugin is internal/test/csiplugin.

const csiImage = "localhost/csiplugin:1"

// csiProgram builds the plugin and its image, once.
var csiProgram = sync.OnceValues(func() (string, error) {
	program := filepath.Join(scratch, "csiplugin")
	build := exec.Command("go", "build", "-ldflags=-s -w", "-o", program, "../csiplugin")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("%w\n%s", err, out)
	}
	return program, WriteImage(program+".tar", csiImage, program)
})

// In job files, @SITE@ is the site's directory, @MARK@ the variable that marks its tasks, and @PROGRAM@ the plugin.
const (
	// nodePluginJob runs as real plugins do: in a privileged container, whose mounts must reach the machine.
	nodePluginJob = `job "node-plugin" {
  type = "system"
  group "g" {
    restart {
      attempts = 1000
      delay    = "100ms"
    }
    task "plugin" {
      driver = "docker"
      config {
        image        = "` + csiImage + `"
        args         = ["csiplugin", "-root=/san", "-mode=node", "-node=${node.unique.name}", "-secret=key=s3cret"]
        privileged   = true
        network_mode = "none"
        volumes      = ["@SITE@/san:/san"]
      }
      env { @MARK@ }
      csi_plugin {
        id   = "strict"
        type = "node"
      }
    }
  }
}`
	controllerJob = `job "controller" {
  update { max_parallel = 0 }
  group "g" {
    restart {
      attempts = 1000
      delay    = "100ms"
    }
    migrate { min_healthy_time = "100ms" }
    task "plugin" {
      driver = "raw_exec"
      config {
        command = "@PROGRAM@"
        args    = ["-root=@SITE@/san", "-mode=controller", "-node=controller", "-secret=key=s3cret"]
      }
      env { @MARK@ }
      csi_plugin {
        id   = "strict"
        type = "controller"
      }
    }
  }
}`
	volumeFile = `type      = "csi"
id        = %q
plugin_id = "strict"
capability {
  access_mode     = %q
  attachment_mode = "file-system"
}
secrets { key = "s3cret" }
parameters { tier = "fast" }
`
	allowPlugins = "plugin \"docker\" {\n config {\n allow_privileged = true\n volumes { enabled = true }\n }\n}\n"
)

// A store is what a writer keeps its rows in: the shell functions open, close, count and insert.
type store struct{ user, functions string }

var fileStore = store{functions: `
open() { touch data/rows; }
close() { :; }
count() { wc -l <data/rows; }
insert() { echo "$1" >>data/rows; }
`}

// writerScript adds numbered rows, and notes in the site's journal what it found and what was acknowledged. The
// machines of a site share a kernel, so the lock finds a second writer on any of them.
const writerScript = `
note() { echo "$1 $NODE $NOMAD_ALLOC_ID $2" >>"$JOURNAL"; }
exec 9>data/lock
flock -n 9 || note second-writer 0
trap 'close; exit 0' TERM
open && n=$(count) || exit 1
note found "$n"
while n=$((n + 1)) && insert $n; do
  note wrote $n
  sleep 0.1 9>&-
done
exit 1`

// csiSite is a server and its clients, with a plugin and the single-writer volume "data".
type csiSite struct {
	*Site
	t       *testing.T
	server  *Agent
	clients []*Agent
	store   store
}

func newCSISite(t *testing.T, clients int) *csiSite {
	s := &csiSite{Site: NewSite(t, Namespaces), t: t, store: fileStore}
	s.server = s.Agent("s1", serverOnly)
	s.server.Start()
	for i := range clients {
		s.clients = append(s.clients, s.Agent(fmt.Sprintf("c%d", i+1), clientOf(s.server)+allowPlugins))
		s.clients[i].Start()
	}
	t.Cleanup(func() {
		if t.Failed() {
			status, _ := s.server.CLI("volume", "status", "data")
			calls := s.lines("san/calls")
			t.Logf("%s\nviolations: %q\nthe plugin's last calls:\n%s", status, s.lines("san/violations"), strings.Join(calls[max(0, len(calls)-40):], "\n"))
		}
	})
	program, err := csiProgram()
	s.write("journal", "")
	if err := errors.Join(err, os.Mkdir(s.path("san"), 0o755), os.Chmod(s.path("journal"), 0o666)); err != nil {
		t.Fatal(err)
	}
	s.Await("all nodes are ready", Patience, func() error { return s.server.Nodes(clients) })
	s.Await("all nodes have the image", Patience, func() error { // a node is ready a moment before its tunnel
		_, err := s.server.CLI("image", "load", program+".tar")
		return err
	})
	s.runPlugins()
	s.createVolume("data", model.AccessWriter)
	return s
}

func (s *csiSite) path(name string) string { return filepath.Join(s.dir, name) }

// write replaces a file of the site in one step, because plugins read them at any time.
func (s *csiSite) write(name, text string) string {
	s.t.Helper()
	path := s.path(name)
	if err := errors.Join(os.WriteFile(path+".new", []byte(text), 0o644), os.Rename(path+".new", path)); err != nil {
		s.t.Fatal(err)
	}
	return path
}

func (s *csiSite) remove(name string) {
	s.t.Helper()
	if err := os.RemoveAll(s.path(name)); err != nil {
		s.t.Fatal(err)
	}
}

// lines returns the complete lines of a file of the site, which may be missing.
func (s *csiSite) lines(name string) []string {
	text, _ := os.ReadFile(s.path(name))
	lines := strings.Split(string(text), "\n")
	return lines[:len(lines)-1]
}

// logged counts the plugin's calls whose line contains text.
func (s *csiSite) logged(text string) int {
	return strings.Count(strings.Join(s.lines("san/calls"), "\n"), text)
}

func (s *csiSite) runPlugins() {
	s.t.Helper()
	program, _ := csiProgram()
	fill := strings.NewReplacer("@SITE@", s.dir, "@MARK@", fmt.Sprintf("%s = %q", Mark, s.tag), "@PROGRAM@", program)
	for _, job := range []string{nodePluginJob, controllerJob} {
		s.server.succeeds("job", "run", "-detach", s.write("job.hcl", fill.Replace(job)))
	}
	s.awaitPlugins()
}

func (s *csiSite) awaitPlugins() {
	s.t.Helper()
	s.Await("the plugin is healthy everywhere", Patience, func() error {
		p, _, err := s.server.API.CSI().Plugin(short(), "strict", nil)
		if err == nil && (p.ControllersHealthy != 1 || p.NodesHealthy != len(s.clients)) {
			err = fmt.Errorf("%d controllers and %d nodes are", p.ControllersHealthy, p.NodesHealthy)
		}
		return err
	})
}

func (s *csiSite) createVolume(id, mode string) {
	s.t.Helper()
	s.server.succeeds("volume", "create", s.write("volume.hcl", fmt.Sprintf(volumeFile, id, mode)))
}

// volumeJob returns a job whose tasks find a volume at ./data.
func (s *csiSite) volumeJob(id, volume, mode string, count int, script string) *model.Job {
	job := s.Script(id, model.JobTypeService, "raw_exec", count, script)
	g := job.TaskGroups[0]
	g.Volumes = map[string]*model.VolumeRequest{"v": {Name: "v", Type: model.VolumeTypeCSI, Source: volume, AccessMode: mode, AttachmentMode: model.AttachFileSystem}}
	g.Tasks[0].VolumeMounts = []*model.VolumeMount{{Volume: "v", Destination: "/data"}}
	g.Tasks[0].RestartPolicy.Attempts = 1000
	g.Tasks[0].RestartPolicy.Delay = 100 * time.Millisecond
	g.Update = model.NewUpdateStrategy()
	g.Update.MaxParallel = 0
	g.Migrate = model.NewMigrateStrategy()
	g.Migrate.MinHealthyTime = 100 * time.Millisecond
	return job
}

// writer returns the job that writes rows to the volume "data".
func (s *csiSite) writer() *model.Job {
	job := s.volumeJob("writer", "data", model.AccessWriter, 1, s.store.functions+writerScript)
	task := job.TaskGroups[0].Tasks[0]
	task.User = s.store.user
	task.Env["NODE"] = "${node.unique.name}"
	task.Env["JOURNAL"] = s.path("journal")
	return job
}

// awaitRows waits until a new row is written on a machine that is not excepted, and returns that machine.
func (s *csiSite) awaitRows(except ...*Agent) (on *Agent) {
	s.t.Helper()
	before := len(s.lines("journal"))
	s.Await("the writer adds rows", 2*Patience, func() error {
		if violations := s.lines("san/violations"); len(violations) > 0 {
			s.t.Fatalf("the plugin has refused calls: %q", violations)
		}
		lines := s.lines("journal")
		for _, a := range s.clients {
			if len(lines) > before && !slices.Contains(except, a) && strings.HasPrefix(lines[len(lines)-1], "wrote "+a.Name+" ") {
				on = a
				return nil
			}
		}
		return fmt.Errorf("the journal ends with %q; events:\n%s", lines[max(0, len(lines)-1):], s.events("writer"))
	})
	return on
}

// events returns the events of a job's allocations that should run.
func (s *csiSite) events(job string) string {
	allocs, _ := s.server.Allocs(job) // it is called again
	var text strings.Builder
	for _, a := range allocs {
		for _, state := range a.TaskStates {
			for _, e := range state.Events {
				fmt.Fprintf(&text, "%s: %s\n", a.NodeName, e.DisplayMessage)
			}
		}
	}
	return text.String()
}

func (s *csiSite) awaitEvent(job, words string) {
	s.t.Helper()
	s.Await("an event says "+words, Patience, func() error {
		if events := s.events(job); !strings.Contains(events, words) {
			return fmt.Errorf("the events are:\n%s", events)
		}
		return nil
	})
}

// checkJournal checks that each writer found all acknowledged rows, and that none wrote after the next had begun.
func (s *csiSite) checkJournal() {
	s.t.Helper()
	var current string
	var rows, starts int
	for _, line := range s.lines("journal") {
		var what, node, alloc string
		var n int
		if _, err := fmt.Sscan(line, &what, &node, &alloc, &n); err != nil {
			s.t.Fatalf("the journal has %q: %v", line, err)
		}
		switch {
		case what == "found" && n >= rows && n <= rows+1: // the last writer may have ended before it noted its row
			current = alloc
			starts++
		case what != "wrote" || alloc != current || n != rows+1:
			s.t.Fatalf("after %d rows of allocation %s, the journal has: %s", rows, current, line)
		}
		rows = n
	}
	s.t.Logf("%d rows were acknowledged, and each of %d writers found all rows before its own", rows, starts)
}

// leftOn returns an error if the plugin, the servers or the machine itself know of a volume on a machine.
func (s *csiSite) leftOn(a *Agent) error {
	var plugin struct {
		Volumes map[string]struct {
			Attachments       map[string]any
			Staged, Published []struct{ Node, Path string }
		}
	}
	text, err := os.ReadFile(s.path("san/state.json"))
	errs := []error{err, json.Unmarshal(text, &plugin)}
	for id, v := range plugin.Volumes {
		if v.Attachments[a.Name] != nil {
			errs = append(errs, fmt.Errorf("the plugin has %s attached to %s", id, a.Name))
		}
		for _, m := range slices.Concat(v.Staged, v.Published) {
			if m.Node == a.Name {
				errs = append(errs, fmt.Errorf("the plugin has %s at %s on %s", id, m.Path, a.Name))
			}
		}
	}
	volumes, _, err := s.server.API.CSI().Volumes(short(), nil)
	errs = append(errs, err)
	for _, v := range volumes {
		for _, at := range v.Attachments {
			if at.NodeName == a.Name {
				errs = append(errs, fmt.Errorf("%s is %s on %s: %s", v.ID, at.State, a.Name, at.Problem))
			}
		}
	}
	// A mount keeps its mount point, so the directories also stand for the mounts.
	for _, pattern := range []string{"csi/records/*", "csi/plugins/*/*"} {
		if files, _ := filepath.Glob(filepath.Join(a.DataDir, pattern)); len(files) > 0 {
			errs = append(errs, fmt.Errorf("files are left: %v", files))
		}
	}
	return errors.Join(errs...)
}

func (s *csiSite) awaitNothingOn(machines ...*Agent) {
	s.t.Helper()
	for _, a := range machines {
		s.Await("no volume is left on "+a.Name, 2*Patience, func() error { return s.leftOn(a) })
	}
}

// finish stops the writer, deletes the volume and stops the plugin. Nothing of them may be left.
func (s *csiSite) finish() {
	s.t.Helper()
	s.server.Stop("writer")
	s.awaitNothingOn(s.clients...)
	s.checkJournal()
	s.awaitPlugins()
	s.server.succeeds("volume", "delete", "data")
	s.server.AwaitGone("node-plugin", "controller")
	for _, a := range s.clients {
		s.Await("the plugin has left "+a.Name, Patience, func() error {
			// A machine that has booted has a mount namespace of its own.
			table, err := os.Open(fmt.Sprintf("/proc/%d/mountinfo", a.PID()))
			if err != nil {
				return err
			}
			defer table.Close()
			mounts, err := mountinfo.GetMountsFromReader(table, mountinfo.PrefixFilter(filepath.Join(a.DataDir, "csi")))
			files, _ := filepath.Glob(filepath.Join(a.DataDir, "csi/*/*"))
			if len(mounts)+len(files) > 0 {
				return fmt.Errorf("%d mounts and the files %v are left", len(mounts), files)
			}
			return err
		})
	}
	if violations := s.lines("san/violations"); len(violations) > 0 {
		s.t.Errorf("the plugin has refused calls: %q", violations)
	}
}
