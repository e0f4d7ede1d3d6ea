// Command promises fails if a program that was written against a release might no longer compile. It runs apidiff on
// the promised packages, and accepts only the changes in exceptions.txt. Run it in the module's root:
//
//	go run ./internal/tools/promises
package main

import (
	_ "embed"
	"fmt"
	"log"
	"os"
	"os/exec"
	"strings"

	"golang.org/x/exp/apidiff"

	"github.com/steppe-project/steppe/internal/tools/releases"
)

//go:embed exceptions.txt
var exceptions string

func main() {
	log.SetFlags(0)
	log.SetPrefix("promises: ")
	present, err := presentTree()
	if err != nil {
		log.Fatal(err)
	}
	released, err := releases.Read(".")
	if err != nil {
		log.Fatal(err)
	}
	failed := false
	for _, r := range released {
		if exec.Command("git", "cat-file", "-e", r.Commit).Run() != nil {
			log.Printf("NOT checked against %s, which this clone lacks: run git fetch --unshallow", r.Version)
			continue
		}
		changes, err := compare(r.Commit, present)
		if err != nil {
			log.Fatalf("%s: %v", r.Version, err)
		}
		for _, change := range changes {
			log.Printf("breaks programs of %s: %s", r.Version, change)
			failed = true
		}
	}
	if failed {
		os.Exit(1)
	}
}

// compare returns the incompatible API changes since a commit, other than those listed in exceptions.txt.
func compare(commit string, present *tree) (changes []string, err error) {
	dir, err := os.MkdirTemp("", "promises")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	if out, err := exec.Command("sh", "-c", `git archive "$0" '*.go' | tar -x -C "$1"`, commit, dir).CombinedOutput(); err != nil {
		return nil, fmt.Errorf("%w: %s", err, out)
	}
	released := present.at(dir)
	names, err := released.promised()
	if err != nil {
		return nil, err
	}
	if names, err = released.withExposed(names); err != nil {
		return nil, err
	}
	for _, name := range names {
		before, err := released.Import(module + name)
		if err != nil {
			return nil, err
		}
		after, err := present.Import(module + name)
		if err != nil {
			changes = append(changes, fmt.Sprintf("%s: %v", name, err))
			continue
		}
		for _, c := range apidiff.Changes(before, after).Changes {
			if text := name + ": " + strings.ReplaceAll(c.Message, module, ""); !c.Compatible && !excepted(text) {
				changes = append(changes, text)
			}
		}
	}
	return changes, nil
}

func excepted(change string) bool {
	if constant, _, ok := strings.Cut(change, ": value changed from "); ok {
		change = constant + ": value changed"
	}
	return strings.Contains(exceptions, "\n"+change+"\n")
}
