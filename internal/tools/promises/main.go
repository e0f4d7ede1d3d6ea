// Command promises fails if a program that uses the Go API of the last release might no longer compile. Run it in the
// module's root:
//
//	go run ./internal/tools/promises
package main

import (
	"fmt"
	"log"
	"os"
	"os/exec"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/tools/releases"
)

// whole stands for all names of a package.
const whole = "*"

// promised is the Go API: the names that the manual and the examples show, and the types in their signatures. They are spelled
// as apidiff reports them. A type includes its fields, but not the methods of its pointer.
var promised = map[string]string{
	"plugins":       whole,
	"plugins/serve": "Driver Device Network Storage Logger ProtocolVersion CookieKey CookieValue",
	"plugins/suite": "Main All Options Program Device Storage Network NetworkMain NetworkOptions SubprocessNetwork NewNetwork NetworkMaker",
	"api": "New FromEnv Config.At Config.Reason Query Meta.Index Client (*Client).Jobs " +
		"Jobs.List Jobs.Get Jobs.ParseHCL Jobs.Register Registered.EvalID",
	"model": "Job JobListStub CodeOf CodeNotFound",
}

func main() {
	log.SetFlags(0)
	log.SetPrefix("promises: ")
	released, err := releases.Read(".")
	if err != nil {
		log.Fatal(err)
	}
	last := released[len(released)-1]
	if exec.Command("git", "cat-file", "-e", last.Commit).Run() != nil {
		log.Printf("NOT checked against %s, which this clone lacks: run git fetch --unshallow", last.Version)
		return
	}
	changes, err := compare(last.Commit)
	if err != nil {
		log.Fatalf("%s: %v", last.Version, err)
	}
	if len(changes) > 0 {
		log.Fatalf("these changes break programs of %s:\n%s", last.Version, strings.Join(changes, "\n"))
	}
}

// compare returns the incompatible changes of the Go API since a commit.
func compare(commit string) (changes []string, err error) {
	present, err := presentTree()
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp("", "promises")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	if out, err := exec.Command("sh", "-c", `git archive "$0" '*.go' | tar -x -C "$1"`, commit, dir).CombinedOutput(); err != nil {
		return nil, fmt.Errorf("%w: %s", err, out)
	}
	released := present.at(dir)
	for _, name := range seq.SortedKeys(promised) {
		before, err := released.Import(module + name)
		if err != nil {
			return nil, err
		}
		after, err := present.Import(module + name)
		if err != nil {
			return nil, err
		}
		for _, c := range apidiff.Changes(before, after).Changes {
			if !c.Compatible && concerns(c.Message, promised[name]) {
				changes = append(changes, name+": "+strings.ReplaceAll(c.Message, module, ""))
			}
		}
	}
	return changes, nil
}

// concerns reports whether a message of apidiff is about one of the names, about a member of it, or about the type that has it.
func concerns(message, names string) bool {
	if names == whole {
		return true
	}
	if strings.HasSuffix(message, "old is comparable, new is not") { // structs may gain fields of any type
		return false
	}
	subject := message[:strings.IndexAny(message, ":,")]
	return slices.ContainsFunc(strings.Fields(names), func(name string) bool {
		return subject == name || strings.HasPrefix(subject, name+".") || strings.HasPrefix(name, subject+".")
	})
}
