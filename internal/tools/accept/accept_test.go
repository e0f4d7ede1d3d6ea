package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func TestAFailureHidesNoOtherAndARunGoesOn(t *testing.T) {
	var out strings.Builder
	r := &runner{dir: t.TempDir(), commit: "one", out: &out, prepare: func(string) error { return errors.New("it needs root") }}
	mended := filepath.Join(t.TempDir(), "mended")
	suites := []suite{
		{Name: "a", Run: "test -e " + mended}, {Name: "b", Run: "true"}, {Name: "c", Run: "true", Needs: []string{"root"}},
		{Name: "d", Run: `printf '=== RUN\n--- SKIP: TestD\nPASS\n'`},
	}
	want := func(ctx context.Context, summary string) {
		t.Helper()
		out.Reset()
		if err := r.runAll(ctx, suites); err != nil || r.summarize(suites) || !regexp.MustCompile(summary).MatchString(out.String()) {
			t.Fatalf("%v; want %s in:\n%s", err, summary, &out)
		}
	}
	want(t.Context(), `\na .* one +FAILED\nb .* one +passed\nc .*not run: it needs root\nd .*were skipped\n\n1 of 4`)
	if err := os.WriteFile(mended, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	r.commit, r.resume = "two", true
	want(t.Context(), `\na .* two +passed\nb .* one +passed\n`)
	interrupted, cancel := context.WithCancel(t.Context())
	cancel()
	r.resume = false
	want(interrupted, `\na .*not run\nb .*not run\n`)
}

func TestTheTable(t *testing.T) {
	all, err := parse(table)
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range all {
		if same, _ := choose(all, []string{s.Name}); len(same) != 1 || s.Minutes == 0 || s.Run == "" {
			t.Errorf("%s is listed twice, or lacks its time or command", s.Name)
		}
	}
	if machines, _ := choose(all, []string{"vm-*", "vm-nfs"}); len(machines) != 10 {
		t.Errorf("%d suites of virtual machines", len(machines))
	}
	if _, err := choose(all, []string{"soak", "unknown"}); err == nil {
		t.Error("an unknown suite is accepted")
	}
}

func TestSkippedSubtests(t *testing.T) {
	log := "--- PASS: TestA (0s)\n    --- SKIP: TestA/one (0s)\n"
	if !skippedAll(log) || skippedAll(log+"    --- PASS: TestA/two (0s)\n") {
		t.Error("a suite must pass only if one of its subtests ran")
	}
}
