package faults

import (
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"

	"github.com/steppe-project/steppe/internal/test/tier"
)

// Root is the repository's root, seen from this package's tests.
const Root = "../../.."

// install copies the binary that users get to a path: the one that STEPPE_BIN names, or else that of make build.
// It also clears the settings of the garbage collector, which are meant for the compiler and not for the agents.
func install(path string) error {
	if err := errors.Join(os.Unsetenv("GOGC"), os.Unsetenv("GOMEMLIMIT")); err != nil {
		return err
	}
	source := os.Getenv("STEPPE_BIN")
	if source == "" {
		if out, err := tier.Command("make", "build").CombinedOutput(); err != nil {
			return fmt.Errorf("make build: %w\n%s", err, out)
		}
		source = tier.Checkout("bin/steppe")
	}
	program, err := os.ReadFile(source)
	if err != nil {
		return err
	}
	return os.WriteFile(path, program, 0o755)
}

// buildOnce builds the package $1 as $2, unless another test of this run has done so, and copies the program to $3.
const buildOnce = `if [ ! -e "$2" ]; then
  CGO_ENABLED=0 go build -buildvcs=false -ldflags='-s -w' -o "$2.$$" "$1"
  mv "$2.$$" "$2"
fi
install -D "$2" "$3"`

// BuildStatic builds the main package in dir, so that it runs in an image without libraries.
func BuildStatic(program, dir string) error {
	build := tier.Command("sh", "-ec", buildOnce, "-", dir, filepath.Join(scratch, url.PathEscape(dir)), program)
	build.Dir = "" // dir is relative to the test
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("building %s: %w\n%s", dir, err, out)
	}
	return nil
}

// Use replaces the agent's binary, from its next start on.
func (a *Agent) Use(binary string) {
	a.site.t.Helper()
	err := os.Remove(a.bin)
	if err == nil {
		err = os.Link(binary, a.bin)
	}
	if err != nil {
		a.site.t.Fatal(err)
	}
}
