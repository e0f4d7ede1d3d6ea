package main

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/tools/releases"
)

// resultsFile is committed, because a release may be built in another checkout than the one in which the tests ran.
const resultsFile = "packaging/accepted.json"

// notSources are the files that no build or test depends on, and those that the tests write.
var notSources = []string{resultsFile, "CHANGELOG.md", "bench/*.md", "internal/test/crash/matrix"}

// result is the last outcome of a long test.
type result struct {
	Passed bool
	// A test that is skipped passes only with an excuse.
	Skipped bool `json:",omitempty"`
	// Sources is the hash of the files that the test ran on, and After the newest released version at that time.
	Sources, After string
	Began          time.Time
	Seconds        int
}

// results are the long tests with their outcomes. The fields sources and after describe the checkout as it is now.
type results struct {
	tests          testList
	last           map[string]result
	sources, after string
}

func openResults(tests testList) (*results, error) {
	r := &results{tests: tests, last: map[string]result{}}
	text, err := os.ReadFile(resultsFile)
	if err == nil {
		err = json.Unmarshal(text, &r.last)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s: %w: restore it with git, or delete it", resultsFile, err)
	}
	known := seq.Map(tests, test.String)
	maps.DeleteFunc(r.last, func(name string, _ result) bool { return !slices.Contains(known, name) })
	released, err := releases.Read(".")
	if err != nil {
		return nil, err
	}
	r.after = released[len(released)-1].Version
	r.sources, err = hashSources()
	return r, err
}

// hashSources hashes the files as they are, whether committed or not.
func hashSources() (string, error) {
	list := exec.Command("git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", "--", ".")
	for _, pattern := range notSources {
		list.Args = append(list.Args, ":!"+pattern)
	}
	names, err := list.Output()
	if err != nil {
		return "", fmt.Errorf("the long tests need a git checkout: %w", err)
	}
	sum := sha256.New()
	for _, name := range slices.Sorted(strings.SplitSeq(string(names), "\x00")) {
		content, err := os.ReadFile(name)
		if errors.Is(err, fs.ErrNotExist) {
			continue // deleted, but not yet committed
		}
		if err != nil {
			return "", err
		}
		fmt.Fprintf(sum, "%q %x\n", name, sha256.Sum256(content))
	}
	return fmt.Sprintf("%.8x", sum.Sum(nil)), nil
}

// record stores the outcome of a test that has just ended.
func (r *results) record(t test, outcome result) error {
	sources, err := hashSources()
	if err != nil {
		return err
	}
	if sources != r.sources {
		return fmt.Errorf("the sources changed while %s ran, so its result does not count", t)
	}
	outcome.Sources, outcome.After = r.sources, r.after
	r.last[t.String()] = outcome
	text, err := json.MarshalIndent(r.last, "", "  ")
	if err != nil {
		return err
	}
	return durable.WriteFile(resultsFile, append(text, '\n'), 0o644)
}

// The verdicts that other code looks for.
const (
	passedNow     = "passed"
	passedEarlier = "passed since the last release"
	excused       = "cannot run on this machine"
	failed        = "FAILED"
)

func (r *results) verdict(t test) string {
	last, ran := r.last[t.String()]
	switch {
	case !ran:
		return "not run"
	case !last.Passed:
		return failed
	case last.Skipped && last.Sources == r.sources:
		return excused
	case last.Sources == r.sources:
		return passedNow
	case last.Skipped || t.tier != rotating:
		return "not run on these sources"
	case last.After == r.after:
		return passedEarlier
	}
	return "not run since " + r.after
}

// demand fails unless each of the tests has a pass that counts, or an excuse.
func (r *results) demand(tests testList) error {
	enough := []string{passedNow, passedEarlier, excused}
	missing := seq.Select(tests, func(t test) bool { return !slices.Contains(enough, r.verdict(t)) })
	if len(missing) > 0 {
		return fmt.Errorf("%d of %d long tests have not passed, such as %s: make accept goes on with them", len(missing), len(tests), missing[0])
	}
	return nil
}

func (r *results) print(out io.Writer) {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	defer w.Flush()
	fmt.Fprintln(w, "TEST\tTIER\tTOOK\tAGE\tRESULT")
	for _, t := range slices.Concat(r.tests.inTiers(accept), r.tests.inTiers(rotating)) {
		took, age := "", ""
		if last, ran := r.last[t.String()]; ran {
			took = (time.Duration(last.Seconds) * time.Second).String()
			age = fmt.Sprintf("%.1f days", time.Since(last.Began).Hours()/24)
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\n", t, strings.ToLower(t.tier), took, age, r.verdict(t))
	}
}
