package main

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func read(t *testing.T, path string) string {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

func TestSampleOutput(t *testing.T) {
	want := map[string]string{
		"swarm":      "0.125 s; 10.2×; 1.39 s; 10.5×; 5.02 s; 4.3×; 2.11 s; 8.35×; 128 MB; 1.09×; 204 MB; 0.668×",
		"apps":       "181 s; 19.7×; 4.53 %; 21.5 ms; 10.8 kB; 135 ms; 139 ms; 237 ms; 68.5 ms; 1,429 ms",
		"files":      "2,739 ms",
		"routes":     "332 ms",
		"node":       "59.2 MB; 25.2 MB",
		"command":    "28.4 ms; 1.01×",
		"containers": "31 ms; 0.306×; 2.34 s; 1.03×; 0.238 MB",
		"builds":     "0.565×; 0.487×; 93.3 ms",
		"releases":   "2,229 ms; 522 ms",
		"ingress":    "92.5 µs; 0.978×; 2.95×; 0.88×",
		"idle":       "158 ms",
		"backup":     "1.11 s; 0.39×; 0.52×; 0.932×; 1.15×",
		"volumes":    "465 ms; 2,415 ms; 3,008 ms",
		"push":       "5.66 s; 0.797×",
		"postgres":   "2.97 s; 0.0986×; 0.603 s; 0.935×; 0.294×; 7.57 s; 1.34×",
		"network":    "14.3 Gbit/s; 2.06 Gbit/s; 0.246 ms",
		"kubernetes": "137 ms; 247 ms; 1,677/s; 1.23×; 1.5×",
		"placements": "105,411/s; 1.03×; 28,633/s",
		"million":    "56.4 s; 3.6 GB",
		"failover":   "834 ms; 1,161 ms; 33 ms",
		"fleet":      "0.276; 1,597 MB; 5.49 s; 0.155 s",
	}
	output := read(t, "testdata/output.txt")
	for _, p := range parts {
		var got []string
		for _, r := range p.rows {
			v, err := r.value(output)
			if err != nil {
				t.Errorf("%s, %s: %v", p.name, r.name, err)
			}
			got = append(got, r.format(v))
		}
		if got := strings.Join(got, "; "); got != want[p.name] {
			t.Errorf("%s: got %s, want %s", p.name, got, want[p.name])
		}
	}
}

func TestFigureThatMayBeMissing(t *testing.T) {
	p := part{name: "p", rows: []row{{name: "peer", most: 1, find: "peer #", without: "not installed"}}}
	if got, err := p.render("", "m"); err != nil || !strings.HasSuffix(got, "| peer | not installed | ≤ 1 |  |\n") {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestNegativeFigureIsRefused(t *testing.T) {
	p := part{name: "p", rows: []row{{name: "cost", most: 5, find: "cost #"}}}
	if got, err := p.render("cost -2.3", "m"); err == nil || !strings.Contains(err.Error(), "cost: -2.3 is below zero") {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestPageHasEveryRow(t *testing.T) {
	page := read(t, "../results.md")
	for _, p := range parts {
		if strings.Contains(page, "| **"+p.name+"** (not measured") {
			continue
		}
		pattern := `^.*\n`
		for _, r := range p.rows {
			target, _ := r.judge(0)
			pattern += regexp.QuoteMeta("| "+r.name+" |") + `[^|]+` + regexp.QuoteMeta("| "+target+" |") + `.*\n`
		}
		if !regexp.MustCompile(pattern + "$").MatchString(p.section().FindString(page)) {
			t.Errorf("bench/results.md has other rows or targets: run make bench PARTS=%s", p.name)
		}
	}
}

// A whole run must stay short enough to be made for each release.
func TestAtMostEightyRows(t *testing.T) {
	rows := 0
	for _, p := range parts {
		rows += len(p.rows)
	}
	if rows > 80 {
		t.Errorf("the table has %d rows: remove those that nobody decides by", rows)
	}
}

func TestHeadlinesFollowTheResults(t *testing.T) {
	readme, results := read(t, "../README.md"), read(t, "../results.md")
	if want := withHeadlines(readme, results); readme != want || strings.Contains(readme, "not measured") {
		t.Errorf("bench/README.md lacks a figure, or differs from what the results give:\n%s", want)
	}
	if got := withHeadlines(readme, ""); strings.Count(got, "| not measured |") != len(headlines) {
		t.Errorf("without results, old figures remain:\n%s", got)
	}
}

func TestRun(t *testing.T) {
	const (
		oldA  = "| **a** (old) | | | |\n| time | 1 | | |\n"
		oldB  = "| **fails** (old) | | | |\n| time | 2 | | |\n"
		fresh = " (m) | | | |\n| time | 7 | ≤ 7 | met |\n| rate | 7 | ≥ 8 | **missed** |\n"
	)
	rows := []row{{name: "time", find: "got #", most: 7}, {name: "rate", find: "got #", least: 8}}
	all := []part{
		{name: "fails", commands: []string{"echo got 7; exit 1"}, rows: rows},
		{name: "silent", commands: []string{"echo PASS"}, rows: rows},
		{name: "a", commands: []string{"echo got {7,3}"}, rows: rows},
		{name: "new", commands: []string{"echo got 7"}, rows: rows},
	}
	for _, c := range []struct {
		names         string
		quick, failed bool
		load          float64
		want          string
	}{
		{names: "a", want: "| **a**" + fresh + oldB},
		{names: "a", quick: true, want: oldA + oldB},
		{names: "a", load: 3, failed: true, want: oldA + oldB},
		{names: "a", load: 3, quick: true, want: oldA + oldB},
		{names: "a typo", failed: true, want: oldA + oldB},
		{names: "fails", failed: true, want: oldA + oldB},
		{names: "", failed: true, want: "| **a**" + fresh + oldB + "| **new**" + fresh},
	} {
		dir := t.TempDir()
		r := runner{results: filepath.Join(dir, "results"), readme: filepath.Join(dir, "readme"), machine: "m", load: c.load, quick: c.quick, out: io.Discard}
		for _, file := range []string{r.results, r.readme} {
			if err := os.WriteFile(file, []byte(oldA+oldB), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		err := r.run(all, strings.Fields(c.names))
		if (err != nil) != c.failed || errors.Is(err, errNoFigure) != (c.names == "") {
			t.Errorf("parts %q: error %v", c.names, err)
		}
		if got := read(t, r.results); got != c.want {
			t.Errorf("parts %q: got\n%swant\n%s", c.names, got, c.want)
		}
	}
}
