package faults

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/txtar"
	"golang.org/x/sync/errgroup"

	"github.com/steppe-project/steppe/internal/test/tier"
)

// A case in testdata/docker/cases is a script that prints what it observes, with the files of a project, and these sections.
const (
	afterBoot = "after a boot"
	// underDocker has what the scripts print under Docker.
	underDocker = "under Docker"
	// differsPrefix is followed by the name of an entry in the manual's list. Its section has lines that Steppe prints instead.
	differsPrefix = "differs: "
)

var recordDocker = flag.Bool("record-docker", false, "write what Docker does into the cases of TestBesideDocker")

// TestBesideDocker gives the same files to Steppe and to Docker Compose or Swarm, on one machine.
func TestBesideDocker(t *testing.T) {
	tier.Accept(t, tier.Root, "containerd", "runc", "iptables")
	s := newDockerSite(t)
	s.startDocker()
	runs := slices.Concat(s.runsOf(false, "*"), s.runsOf(true, "*"))
	s.play(runs, "")
	s.reboot()
	s.play(runs, afterBoot)
	judgeRuns(t, runs)
}

// TestAsDockerDid holds Steppe to the recorded results of the cases that guard against the worst faults.
func TestAsDockerDid(t *testing.T) {
	tier.CI(t, tier.Root)
	t.Parallel()
	s := newDockerSite(t)
	runs := s.runsOf(false, "stack-update", "stack-failed-check", "crashes", "stop-order", "capabilities", "modes", "ports", "stack-names",
		"first-probe", "shared-network-order", "volumes-from", "stack-compose-fields")
	s.play(runs, "")
	judgeRuns(t, runs)
}

// caseRun is a case under one engine.
type caseRun struct {
	*txtar.Archive
	file, name, engine, dir string
	env                     []string
	out, log                bytes.Buffer
}

func (r *caseRun) section(name string) []byte {
	if name == "" {
		return r.Comment
	}
	if i := slices.IndexFunc(r.Files, func(f txtar.File) bool { return f.Name == name }); i >= 0 {
		return r.Files[i].Data
	}
	return nil
}

func (s *dockerSite) runsOf(docker bool, patterns ...string) (runs []*caseRun) {
	for _, pattern := range patterns {
		files := must(filepath.Glob("testdata/docker/cases/" + pattern + ".txtar"))
		must(0, errorIf(len(files) == 0, "there is no case "+pattern))
		for _, file := range files {
			r := &caseRun{Archive: must(txtar.ParseFile(file)), file: file, name: strings.TrimSuffix(filepath.Base(file), ".txtar"), engine: "compose"}
			main := "compose.yaml"
			if r.section(main) == nil {
				main, r.engine = "stack.yml", "swarm"
			}
			if !docker {
				r.engine = "steppe"
			}
			r.dir = filepath.Join(s.dir, "cases", r.engine, r.name)
			must(0, txtar.Write(r.Archive, r.dir))
			s.ports++
			r.env = []string{"NAME=" + r.name, "FILE=" + main, fmt.Sprint("PORT=", 800+s.ports)}
			runs = append(runs, r)
		}
	}
	return runs
}

// play runs one script of each case that has it, on the neighbouring machine. After the last, the project is removed.
func (s *dockerSite) play(runs []*caseRun, section string) {
	var playing errgroup.Group
	playing.SetLimit(4)
	for _, r := range runs {
		script := string(r.section(section))
		if script == "" {
			continue
		}
		if section == afterBoot || r.section(afterBoot) == nil {
			script = "trap down EXIT\n" + script
		}
		playing.Go(func() error {
			cmd := s.shell(`. "$0/common.sh"; . "$0/$1.sh"; `+script, must(filepath.Abs("testdata/docker")), r.engine)
			cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = r.dir, append(cmd.Env, r.env...), &r.out, &r.log
			if err := cmd.Run(); err != nil {
				fmt.Fprintln(&r.out, "the script has failed:", err)
			}
			return nil
		})
	}
	must(0, playing.Wait())
}

func judgeRuns(t *testing.T, runs []*caseRun) {
	manual := string(must(os.ReadFile(tier.Checkout("website/docs/compose.md"))))
	for _, r := range runs {
		t.Run(r.name+"/"+r.engine, func(t *testing.T) {
			if *recordDocker && r.engine != "steppe" {
				r.Files = slices.DeleteFunc(r.Files, func(f txtar.File) bool { return f.Name == underDocker })
				r.Files = append(r.Files, txtar.File{Name: underDocker, Data: r.out.Bytes()})
				must(0, os.WriteFile(r.file, txtar.Format(r.Archive), 0o644))
			}
			want := slices.Collect(strings.Lines(string(r.section(underDocker))))
			for _, f := range r.Files {
				if entry, differs := strings.CutPrefix(f.Name, differsPrefix); differs && r.engine == "steppe" {
					if !strings.Contains(manual, "\n| "+entry+" |") {
						t.Errorf("the manual's list of differences lacks %q", entry)
					}
					replaceObservations(want, string(f.Data))
				}
			}
			got := r.out.String()
			if got != strings.Join(want, "") || strings.Contains(got, "the script has failed") || strings.Contains(got, "waited in vain") {
				t.Errorf("got:\n%s\nwant:\n%s\nlog:\n%s", got, strings.Join(want, ""), &r.log)
			}
		})
	}
}

// replaceObservations replaces lines such as "label => value" with others of the same label.
func replaceObservations(lines []string, others string) {
	for other := range strings.Lines(others) {
		label, _, _ := strings.Cut(other, "=>")
		for i, line := range lines {
			if strings.HasPrefix(line, label+"=>") {
				lines[i] = other
			}
		}
	}
}
