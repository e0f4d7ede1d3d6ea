package mutants

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/internal/test/tier"
)

// mutant is a deliberate fault. The text in the field old, which must occur exactly once in file, is replaced by
// the text in the field with.
type mutant struct {
	name, file, old, with string
	by                    finder
}

// finder is the test that must fail with a mutant.
type finder struct {
	args []string // of go test
	// event is the subtest of real agents that must fail. The fault then belongs into their binary.
	event string
}

// These try one seed after another until one fails.
var (
	simulator    = finder{args: []string{"./sim", "-run=TestSeeds$", "-sim.first", "-sim.seeds=400"}}
	controlPlane = finder{args: []string{"./sim", "-run=TestControlPlane$", "-sim.first", "-sim.seeds=200"}}
)

// tests are all tests of a package, and test is those that a pattern selects.
func tests(pkg string) finder         { return test(pkg, ".") }
func test(pkg, pattern string) finder { return finder{args: []string{pkg, "-run=" + pattern}} }

// realAgents is an event in a test of package faults.
func realAgents(event string) finder {
	return finder{args: []string{"./internal/test/faults", "-run=" + event}, event: event}
}

func TestMutantsFit(t *testing.T) {
	names := map[string]bool{}
	for _, m := range slices.Concat(core, inVirtualTime, beforeTheJudge) {
		t.Run(m.name, func(t *testing.T) { m.source(t) })
		if names[m.name] {
			t.Errorf("%s is there twice", m.name)
		}
		names[m.name] = true
	}
}

func TestFoundInApps(t *testing.T) {
	tier.Rotating(t, tier.Root)
	plant(t, slices.Concat(inVirtualTime, beforeTheJudge), ".")
}

func TestFoundInTheModel(t *testing.T) {
	tier.Rotating(t)
	plant(t, core, "model")
}

func TestFoundInTheScheduler(t *testing.T) {
	tier.Rotating(t)
	plant(t, core, "sched")
}

func TestFoundInTheStateMachine(t *testing.T) {
	tier.Rotating(t)
	plant(t, core, "fsm")
}

func TestFoundInTheAgent(t *testing.T) {
	tier.Rotating(t)
	plant(t, core, "agent")
}

// plant tries the mutants of a part of the source, or with "." all of them.
func plant(t *testing.T, mutants []mutant, part string) {
	for _, m := range mutants {
		if part == "." || m.part() == part {
			t.Run(m.name, m.try)
		}
	}
}

// part divides the mutants, which together take hours.
func (m mutant) part() string {
	if top, _, _ := strings.Cut(m.file, "/"); slices.Contains([]string{"model", "sched", "fsm"}, top) {
		return top
	}
	return "agent"
}

// source returns the content of the file with the fault.
func (m mutant) source(t *testing.T) []byte {
	text, err := os.ReadFile(tier.Checkout(m.file))
	if err != nil {
		t.Fatal(err)
	}
	if n := bytes.Count(text, []byte(m.old)); n != 1 {
		t.Fatalf("the text to change stands %d times in %s, not once", n, m.file)
	}
	return bytes.Replace(text, []byte(m.old), []byte(m.with), 1)
}

func (m mutant) try(t *testing.T) {
	dir := t.TempDir()
	changed, overlay, binary := filepath.Join(dir, filepath.Base(m.file)), filepath.Join(dir, "overlay.json"), filepath.Join(dir, "steppe")
	replace, _ := json.Marshal(map[string]map[string]string{"Replace": {m.file: changed}})
	if err := errors.Join(os.WriteFile(changed, m.source(t), 0o600), os.WriteFile(overlay, replace, 0o600)); err != nil {
		t.Fatal(err)
	}
	cmd := tier.Command("go", "test", "-vet=off", "-count=1", "-failfast", "-timeout=30m")
	cmd.Env = append(cmd.Environ(), "RAPID_SEED=1", "RAPID_NOFAILFILE=true") // the seed of CI
	if m.by.event != "" {
		tier.Run(t, "env", fmt.Sprintf("STEPPE_OVERLAY=%q: %q", m.file, changed), "packaging/compile.sh", "linux", runtime.GOARCH, binary)
		cmd.Env = append(cmd.Env, "STEPPE_BIN="+binary)
	} else {
		cmd.Args = append(cmd.Args, "-overlay="+overlay)
	}
	cmd.Args = append(cmd.Args, m.by.args...)
	out, err := cmd.CombinedOutput()
	if err == nil {
		t.Fatalf("it survives %q", m.by.args)
	}
	failure := regexp.MustCompile(`(?m)^(--- FAIL|panic|fatal error): (.*\n){0,6}`).Find(out)
	if failure == nil {
		t.Fatalf("no test has run: %v\n%s", err, out)
	}
	if m.by.event != "" && !bytes.Contains(out, []byte("--- FAIL: "+m.by.event)) {
		t.Fatalf("the test has failed before its event:\n%s", out)
	}
	t.Logf("found by\n%s", failure)
}
