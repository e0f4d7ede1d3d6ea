//go:build linux

// Command backupbench times the backup of a volume, compares it with restic, and prints a table. See bench/method.md.
package main

import (
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

var (
	rounds  = flag.Int("rounds", 3, "how often each time is taken")
	smallMB = flag.Int("small", 300, "MB of the usual volume")
	files   = flag.Int("files", 100_000, "files of the volume with many")
)

func main() {
	flag.Parse()
	log.SetFlags(0)
	if flag.NArg() > 0 {
		check(runEngine(flag.Arg(0), flag.Arg(1), flag.Arg(2)))
		return
	}
	work = must(os.MkdirTemp("", "backupbench-"))
	defer os.RemoveAll(work)
	compare("usual", *rounds, func(dir string) { writePrograms(dir, *smallMB, 10); writeOddities(dir) })
	compare("many", 1, func(dir string) { writeMany(dir, *files) })
}

// work holds the volumes and the repositories.
var work string

func check(err error) {
	if err != nil {
		_ = os.RemoveAll(work)
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

// tool is a program that makes backups.
type tool struct {
	name string
	// command returns the arguments for "init", "backup" or "restore".
	command func(verb, repository, dir string) []string
}

var tools = []tool{
	{"Steppe", func(verb, repository, dir string) []string {
		return []string{must(os.Executable()), verb, repository, dir}
	}},
	{"restic", func(verb, repository, dir string) []string {
		args := map[string][]string{"backup": {dir}, "restore": {"latest", "--target", dir}}[verb]
		return append([]string{"restic", "--quiet", "--repo", repository, "--cache-dir", filepath.Join(work, "scratch", "cache"), verb}, args...)
	}},
}

// run returns the time in milliseconds and the peak memory in MB.
func (t tool) run(verb, repository, dir string) (ms, mb float64) {
	args := t.command(verb, repository, dir)
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Env = append(os.Environ(), "RESTIC_PASSWORD=bench")
	cmd.Stderr = os.Stderr
	unix.Sync() // otherwise the timing would include flushing earlier writes
	start := time.Now()
	out := must(cmd.Output())
	ms = time.Since(start).Seconds() * 1000
	// The kernel reports a child's peak memory as at least its parent's, so the engine prints its own figure.
	kb, err := strconv.ParseInt(strings.TrimSpace(string(out)), 10, 64)
	if err != nil {
		kb = cmd.ProcessState.SysUsage().(*syscall.Rusage).Maxrss
	}
	return ms, float64(kb) / 1000
}

// compare has each tool back up a volume, and restore it. It prints the medians.
func compare(name string, rounds int, fill func(dir string)) {
	volume, scratch := filepath.Join(work, "volume"), filepath.Join(work, "scratch")
	repository, restored := filepath.Join(scratch, "repository"), filepath.Join(scratch, "restored")
	check(os.Mkdir(volume, 0o755))
	fill(volume)
	want := fingerprint(volume)
	figures := map[[2]string][]float64{}
	var order [][2]string
	for range rounds {
		for _, t := range tools {
			note := func(what, unit string, value float64) {
				key := [2]string{name + ", " + what + ", " + t.name, unit}
				if figures[key] == nil {
					order = append(order, key)
				}
				figures[key] = append(figures[key], value)
			}
			t.run("init", repository, volume)
			ms, mb := t.run("backup", repository, volume)
			note("first backup", "ms", ms)
			note("backup memory", "MB", mb)
			ms, _ = t.run("restore", repository, restored)
			note("restore", "ms", ms)
			if t.name == "Steppe" && fingerprint(restored) != want {
				check(fmt.Errorf("the %s volume has not come back as it was", name))
			}
			check(os.RemoveAll(scratch))
		}
	}
	for _, key := range order {
		slices.Sort(figures[key])
		fmt.Printf("| %s | %.1f %s |\n", key[0], figures[key][rounds/2], key[1])
	}
	check(os.RemoveAll(volume))
}
