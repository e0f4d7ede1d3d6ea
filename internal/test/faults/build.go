package faults

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/steppe-project/steppe/internal/test/tier"
)

// Root is the repository's root, seen from this package's tests.
const Root = "../../.."

// Binary is the program under test, which Main installs.
var Binary string

// scratch is the directory that holds the test clusters' files. Its path is short, because socket paths are
// limited.
var scratch string

// Main installs the binary, runs the tests and cleans up. As root it runs in its own network
// namespace, because starting agents probe the machine by setting up a real network.
func Main(m *testing.M) int {
	if os.Geteuid() == 0 && os.Getenv(tier.OutsideVar) == "" {
		return apart()
	}
	dir, err := os.MkdirTemp("", "stf")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	// Users other than root run the binary too.
	if err := os.Chmod(dir, 0o755); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	scratch, Binary = dir, filepath.Join(dir, "steppe")
	if err := Install(Binary); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return m.Run()
}

// apart runs this test binary again in a new network namespace.
func apart() int {
	self, err := os.Executable()
	if err == nil {
		cmd := exec.Command("sh", append([]string{"-c", `ip link set lo up && exec "$@"`, "-", self}, os.Args[1:]...)...)
		cmd.Env = append(os.Environ(), fmt.Sprintf("%s=/proc/%d/ns/net", tier.OutsideVar, os.Getpid()))
		cmd.Stdin = os.Stdin
		cmd.Stdout = os.Stdout
		cmd.Stderr = os.Stderr
		cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
		err = cmd.Run()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "tests in a network of their own:", err)
		return 1
	}
	return 0
}

// Install copies the binary that users get to a path: the one that STEPPE_BIN names, or else that of make build.
// It also clears the settings of the garbage collector, which are meant for the compiler and not for the agents.
func Install(path string) error {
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

// BuildStatic builds the main package in dir, so that it runs in an image without libraries.
func BuildStatic(program, dir string) error {
	build := tier.Command("env", "CGO_ENABLED=0", "go", "build", "-buildvcs=false", "-ldflags=-s -w", "-o", program, dir)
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
