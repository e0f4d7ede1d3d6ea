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
		"agent":      "61 MB; 0.4 %; 0.3 MB; -0.1 MB; 11 ms; 22 ms; 33 ms; 0.7 s; 12 s",
		"node":       "35 MB; 18 MB; 60 ms",
		"command":    "15 ms; 0.5×",
		"containers": "80 ms; 0.267×; 4 s; 0.5×; 0.5 MB; 0.6 s",
		"builds":     "0.8×; 0.5×; 0.25×; 40 ms; 30 MB; 90 MB; 70 MB; 95 MB",
		"services":   "9 µs; 40,000/s; 120 ms; 3,000 ms; 700 ms",
		"releases":   "2,400 ms; 900 ms",
		"ingress":    "50 µs; 2.5×; 0.5×; 60 µs; 2×; 0.4×; 90 µs; 3×; 0.6×; 1.1×; 1.1×; 12 MB",
		"idle":       "250 ms; 300 ms; 200 ms; 220 ms",
		"usage":      "0.07 %; 4.7 MB; 82 MB",
		"logs":       "200 ms; 1.5×; 250 ms; 1.4×; 0.16×",
		"history":    "80 ms; 90 ms; 30 MB; 1.1×; 0.9×; 1.02×; 1.06×",
		"templates":  "2 ms; 0.9 s; 3 s; 4 s; 0.2 %",
		"backup": "14.4 s; 0.919×; 0.999×; 53.7 ms; 0.5 kB; 2.83 s; 0.76×; 10.6 s; 3.1 kB; 118 MB; 119 MB; 135 MB; 1.14×; 86.3 MB; 124 MB; " +
			"0.5×; 0.75×; 5 ms",
		"copies":     "20; 400 ms; 3,000 ms; 4,000 ms; 6,000 ms; 9,000 ms",
		"push":       "4 s; 0.8×; 0.9×; 2×; 60 MB",
		"dumps":      "1.1×; 40 MB; 80 MB; 1.2×; 41 MB; 81 MB; 1.3×; 42 MB; 82 MB",
		"postgres":   "7 s; 0.2×; 1.5 s; 900/s; 0.95×; 0.92×; 20 s; 0.8×",
		"network":    "10 Gbit/s; 2 Gbit/s; 0.2 ms; 0.95×; 300 ms",
		"policy":     "100 ms; 200 ms; 60 kB; 500 kB; 1×; 10 ms; 80 ms; 8×",
		"kubernetes": "120 ms; 300 ms; 600 ms; 3 ms; 1.5×; 20 ms",
		"apiserver":  "2,000/s; 2.5×; 10 ms; 0.25×; 0.5×",
		"growth":     "1×; 2×; 3×; 4×; 5×; 6×; 7×; 8×; 9×; 10×; 11×",
		"access":     "99 %; 97 %",
		"scheduler":  "300,000/s; 2,000,000/s",
		"state":      "90,000/s; 650 B; 3 s; 8 s",
		"server":     "50,000/s; 20,000/s; 30,000/s; 1.4×",
		"million":    "50 s; 3 GB; 7 ms; 9 ms",
		"whatif":     "3 s; 4 s; 2 s; 6 s",
		"raft":       "20,000/s; 9,000/s; 0.5 ms; 2.5×; 60 ms",
		"failover":   "800 ms; 1,500 ms; 1,100 ms; 1,600 ms; 90 ms; 50 ms",
		"restarts":   "400 ms",
		"loss":       "2,500 ms; 3,000 ms",
		"kills":      "300 ms; 900 ms",
		"fleet":      "30 s; 0.3; 1,300 MB; 16 s; 0.6 s",
		"console":    "130 kB; 150 ms; 250 ms; 16.7 ms; 16.8 ms; 50 ms; 180 ms; 30 ms; 4 %; 3 %",
		"gossip":     "4 s; 6.5 s",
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
