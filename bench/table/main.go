// Command table runs benchmarks and writes their figures into bench/results.md, and ten of them into bench/README.md.
// bench/run.sh starts it. If a benchmark fails, its old rows stay and the command fails.
package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
)

// busyLoad is the load for each core above which figures say more about the machine than about Steppe. The build that precedes
// a run leaves a load of about one.
const busyLoad = 2

type runner struct {
	results, readme, machine string
	load                     float64 // for each core
	quick                    bool
	out                      io.Writer
}

func main() {
	r := runner{results: "bench/results.md", readme: "bench/README.md", out: os.Stdout}
	flag.BoolVar(&r.quick, "quick", false, "measure less, and write nothing")
	flag.StringVar(&r.machine, "machine", "unknown", "the machine that measures")
	flag.Float64Var(&r.load, "load", 0, "the machine's load for each core")
	flag.Parse()
	if err := r.run(parts, flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

// run measures the named parts. No name means all parts.
func (r runner) run(all []part, names []string) error {
	known := seq.Map(all, func(p part) string { return p.name })
	for _, name := range names {
		if !slices.Contains(known, name) {
			return fmt.Errorf("no part %q: the parts are %s", name, strings.Join(known, " "))
		}
	}
	if r.load > busyLoad && !r.quick {
		return fmt.Errorf("the machine is busy, with a load of %.1f for each core: wait until it is quiet, or give -quick", r.load)
	}
	var errs []error
	for _, p := range all {
		if len(names) > 0 && !slices.Contains(names, p.name) {
			continue
		}
		if err := r.measure(p); err != nil {
			errs = append(errs, fmt.Errorf("part %s: %w", p.name, err))
		}
	}
	return errors.Join(errs...)
}

// sizes matches {full,quick} in a command.
var sizes = regexp.MustCompile(`\{([^{},]*),([^{},]*)\}`)

func (r runner) measure(p part) error {
	size := "$1"
	if r.quick {
		size = "$2"
	}
	if r.quick && p.fullOnly {
		fmt.Fprintf(r.out, "part %s has no quick form and is left out\n", p.name)
		return nil
	}
	if p.root && os.Geteuid() != 0 {
		return errors.New("it needs root")
	}
	var output strings.Builder
	began := time.Now()
	for _, command := range p.commands {
		command = sizes.ReplaceAllString(command, size)
		fmt.Fprintln(r.out, "$", command)
		cmd := exec.Command("sh", "-c", command)
		cmd.Stdout, cmd.Stderr = io.MultiWriter(r.out, &output), os.Stderr
		if err := cmd.Run(); err != nil {
			return fmt.Errorf("%s: %w", command, err)
		}
	}
	rows, err := p.render(output.String(), r.machine)
	if err != nil {
		return err
	}
	fmt.Fprintf(r.out, "\n%s\npart %s took %s\n\n", rows, p.name, time.Since(began).Round(time.Second))
	if r.quick {
		return nil
	}
	return r.write(p, rows)
}

// write puts a part's rows into the results, and brings the README's headlines up to date.
func (r runner) write(p part, rows string) error {
	page, err := os.ReadFile(r.results)
	if err != nil {
		return err
	}
	readme, err := os.ReadFile(r.readme)
	if err != nil {
		return err
	}
	results := p.replace(string(page), rows)
	if err := os.WriteFile(r.results, []byte(results), 0o644); err != nil {
		return err
	}
	return os.WriteFile(r.readme, []byte(withHeadlines(string(readme), results)), 0o644)
}
