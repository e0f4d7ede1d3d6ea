// Command commandbench times "steppe version" for this build and for the last release. They take turns, so that the
// machine's load weighs on both alike.
package main

import (
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"slices"
	"time"
)

func main() {
	current := flag.String("binary", "bin/steppe", "the binary to measure")
	released := flag.String("released", "bin/steppe-released", "the binary of the last release, which is left out if it is missing")
	rounds := flag.Int("rounds", 300, "how often each binary runs")
	flag.Parse()
	binaries := map[string]string{"Steppe": *current}
	if _, err := os.Stat(*released); err == nil {
		binaries["last release"] = *released
	}
	for name, path := range binaries {
		binaries[name] = install(path)
		defer os.Remove(binaries[name])
	}
	elapsed := map[string][]time.Duration{}
	for range *rounds {
		for name, path := range binaries {
			cmd := exec.Command(path, "version")
			cmd.Env = []string{} // GOGC would change the result
			start := time.Now()
			if err := cmd.Run(); err != nil {
				log.Fatalf("%s: %v", cmd, err)
			}
			elapsed[name] = append(elapsed[name], time.Since(start))
		}
	}
	for name := range elapsed {
		fmt.Printf("| version, elapsed, %s | %.2f ms |\n", name, medianMilliseconds(elapsed[name]))
	}
}

// install copies a binary as a package manager does, and returns the copy's path. How a file was written decides the size
// of its pages in the cache, which changes the time of a start by up to a third.
func install(path string) string {
	installed := path + ".timed"
	if out, err := exec.Command("install", path, installed).CombinedOutput(); err != nil {
		log.Fatalf("cannot copy %s: %v: %s", path, err, out)
	}
	return installed
}

func medianMilliseconds(times []time.Duration) float64 {
	slices.Sort(times)
	return times[len(times)/2].Seconds() * 1000
}
