package faults

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/steppe-project/steppe/internal/test/tier"
)

// scratchVar passes scratch on to a test binary that is run again.
const scratchVar = "STEPPE_TEST_SCRATCH"

// Binary is the program under test, which Main installs.
var Binary string

// scratch is the directory that holds the test clusters' files. Its path is short, because socket paths are limited.
var scratch string

// Main installs the binary, runs the tests and cleans up. As root, the tests get namespaces of their own. So no packet leaves
// the machine, and no process or mount outlives a run that panics, times out or is interrupted.
func Main(m *testing.M) int {
	if dir := os.Getenv(scratchVar); dir != "" {
		return runIn(dir, m)
	}
	dir, err := os.MkdirTemp("", "stf")
	if err != nil {
		return exitCode(err)
	}
	defer os.RemoveAll(dir)
	// Users other than root run the binary too.
	err = errors.Join(os.Chmod(dir, 0o755), install(filepath.Join(dir, "steppe")), os.Setenv(scratchVar, dir))
	if err != nil {
		return exitCode(err)
	}
	if os.Geteuid() != 0 {
		return runIn(dir, m)
	}
	return exitCode(runApart())
}

func runIn(dir string, m *testing.M) int {
	scratch, Binary = dir, filepath.Join(dir, "steppe")
	return m.Run()
}

func exitCode(err error) int {
	if err != nil {
		fmt.Fprintln(os.Stderr, "tests of real agents:", err)
		return 1
	}
	return 0
}

// firstProcess sets up the namespaces. The shell stays, to reap orphans and to hold the machine's network as its file 3.
const firstProcess = `mount --make-rprivate /
mount -t proc proc /proc
mkdir -p /run/netns
mount -t tmpfs tmpfs /run/netns
ip link set lo up
(exec "$@" 3<&-)
exit`

// runApart runs this test binary again in new namespaces for the network, processes and mounts.
func runApart() error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	outside, err := os.Open("/proc/self/ns/net")
	if err != nil {
		return err
	}
	defer outside.Close()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	cmd := exec.CommandContext(ctx, "sh", append([]string{"-ec", firstProcess, "-", self}, os.Args[1:]...)...)
	cmd.Env = append(os.Environ(), tier.OutsideVar+"=/proc/1/fd/3")
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	cmd.ExtraFiles = []*os.File{outside}
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWPID | syscall.CLONE_NEWNS,
		Pdeathsig:  syscall.SIGKILL,
	}
	return cmd.Run()
}
