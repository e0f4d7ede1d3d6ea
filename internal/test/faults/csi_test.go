package faults

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/moby/sys/mountinfo"

	"github.com/steppe-project/steppe/model"
)

// This file sets up the tests of CSI volumes. Their plugin is internal/test/csiplugin.

const csiImage = "localhost/csiplugin:1"

// csiProgram builds the plugin and its image, once.
var csiProgram = sync.OnceValues(func() (string, error) {
	program := filepath.Join(scratch, "csiplugin")
	if err := BuildStatic(program, "../csiplugin"); err != nil {
		return "", err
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

// csiSite is a server and its clients, with a plugin and the single-writer volume "data".
type csiSite struct{ *writerSite }

func newCSISite(t *testing.T, clients int) *csiSite {
	s := &csiSite{&writerSite{Site: NewSite(t, Namespaces), t: t, store: fileStore}}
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
	s.openJournal()
	if err := errors.Join(err, os.Mkdir(s.path("san"), 0o755)); err != nil {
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
