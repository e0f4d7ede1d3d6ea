package suites

import (
	"cmp"
	"fmt"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/internal/test/tier"
)

// A release needs a result of CI too.
func TestCI(t *testing.T) {
	tier.Accept(t, tier.Root)
	tier.Run(t, "env", "SEED=1", ".ci/run")
}

func TestRaces(t *testing.T) {
	tier.Accept(t, tier.Root)
	tier.Run(t, "make", "race")
}

func TestShimUnderSanitizers(t *testing.T) {
	tier.Accept(t, tier.Root)
	tier.Run(t, "internal/tools/check/sanitize.sh")
}

func TestSimulator(t *testing.T) {
	tier.Accept(t)
	tier.Run(t, "make", "sim", "SEEDS=200", fmt.Sprint("FROM=", tier.Seed(t)))
}

func TestSimulatorAtScale(t *testing.T) {
	tier.Rotating(t)
	tier.Run(t, "make", "sim", "SEEDS=1000", fmt.Sprint("FROM=", tier.Seed(t)))
}

func TestPropertiesOfTheCore(t *testing.T) {
	tier.Accept(t)
	properties(t, "fsm", "sched")
}

func TestPropertiesAtScale(t *testing.T) {
	tier.Rotating(t)
	properties(t, ":!fsm", ":!sched")
}

// properties gives 2,000 cases to each property test within these paths.
func properties(t *testing.T, paths ...string) {
	args := []string{"env", "RAPID_CHECKS=2000", fmt.Sprint("RAPID_SEED=", tier.Seed(t)), "bin/runtests", "go", "-count=1", "-timeout=2h", "-run=."}
	for _, match := range grep(t, `^\s"pgregory.net/rapid"`, paths...) {
		args = append(args, match.dir)
	}
	tier.Run(t, args...)
}

func TestFuzzers(t *testing.T) {
	tier.Rotating(t)
	for _, match := range grep(t, `^func Fuzz\w+`, "*_test.go") {
		name := strings.TrimPrefix(match.text, "func ")
		t.Run(path.Join(match.dir, name), func(t *testing.T) {
			// By default, shrinking the first interesting input may take a minute, which would leave no time to search.
			out, err := tier.Command("go", "test", "-vet=off", "-run=^$", "-fuzz=^"+name+"$", "-fuzzminimizetime=10x",
				"-fuzztime="+cmp.Or(os.Getenv("FUZZTIME"), "20s"), match.dir).CombinedOutput()
			t.Logf("%s", out)
			if err != nil && !timeIsUp.Match(out) {
				t.Fatal(err)
			}
		})
	}
}

// timeIsUp matches a fuzzer that has found nothing. Before Go 1.27, the end of its time may count as a failure: go.dev/issue/75804.
var timeIsUp = regexp.MustCompile(`(?m)^--- FAIL: Fuzz\w+ \(.*\)\n +context deadline exceeded\nFAIL$`)

type match struct{ dir, text string }

// grep fails if the checkout has no match.
func grep(t *testing.T, pattern string, paths ...string) (matches []match) {
	out, err := tier.Command(append([]string{"git", "grep", "--no-line-number", "-oE", pattern, "--"}, paths...)...).Output()
	if err != nil {
		t.Fatalf("git grep %s: %v", pattern, err)
	}
	for line := range strings.Lines(string(out)) {
		file, text, _ := strings.Cut(strings.TrimSpace(line), ":")
		matches = append(matches, match{"./" + path.Dir(file), text})
	}
	return matches
}
