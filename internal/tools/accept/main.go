// Command accept runs the long tests, which suites.toml lists. A failure hides no other, and every result is kept in bin/accept
// with its commit and its log, so that a run can go on where it stopped. Run it through make accept.
package main

import (
	"context"
	_ "embed"
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"os/signal"
	"path"
	"slices"
	"strings"
	"syscall"

	"github.com/BurntSushi/toml"
)

//go:embed suites.toml
var table string

type suite struct {
	Name, Run string
	Minutes   int
	Needs     []string
}

func main() {
	log.SetFlags(0)
	log.SetPrefix("accept: ")
	r := &runner{dir: "bin/accept", out: os.Stdout, prepare: prepare}
	list := flag.Bool("list", false, "print the suites with their last results, and run none")
	flag.BoolVar(&r.resume, "resume", false, "leave out the suites whose last result is a pass")
	flag.Parse()
	all, err := parse(table)
	if err != nil {
		log.Fatal(err)
	}
	chosen, err := choose(all, flag.Args())
	if err != nil {
		log.Fatal(err)
	}
	if *list {
		r.summarize(chosen)
		return
	}
	commit, err := exec.Command("git", "describe", "--always", "--abbrev=8", "--exclude=*", "--dirty=+").Output()
	r.commit = strings.TrimSpace(string(commit))
	if err != nil {
		r.commit = "unknown"
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	err = r.runAll(ctx, chosen)
	stop()
	passed := r.summarize(chosen)
	if err != nil {
		log.Fatal(err)
	}
	if !passed {
		log.Fatal("not all suites have passed: add RESUME=1 to run only the others")
	}
}

func parse(text string) ([]suite, error) {
	var file struct{ Suite []suite }
	meta, err := toml.Decode(text, &file)
	if err == nil && len(meta.Undecoded()) > 0 {
		err = fmt.Errorf("suites.toml has unknown keys: %v", meta.Undecoded())
	}
	return file.Suite, err
}

// choose returns the suites that match a pattern, or all if there is none.
func choose(all []suite, patterns []string) ([]suite, error) {
	matches := func(pattern string, s suite) bool {
		ok, _ := path.Match(pattern, s.Name) // a faulty pattern matches nothing
		return ok
	}
	for _, pattern := range patterns {
		if !slices.ContainsFunc(all, func(s suite) bool { return matches(pattern, s) }) {
			return nil, fmt.Errorf("there is no suite %q: make suites lists them", pattern)
		}
	}
	return slices.DeleteFunc(slices.Clone(all), func(s suite) bool {
		return len(patterns) > 0 && !slices.ContainsFunc(patterns, func(pattern string) bool { return matches(pattern, s) })
	}), nil
}
