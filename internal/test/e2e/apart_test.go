package e2e

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"

	"github.com/rogpeppe/go-internal/testscript"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/test/faults"
	"github.com/steppe-project/steppe/internal/test/tier"
)

// apartVar marks a test process that runs in a network namespace of its own, and tells
// where its programs are.
const apartVar = "STEPPE_E2E_BINARIES"

// apart runs the tests again in a network namespace of their own: agents make bridges and
// rules for containers, and no packet of them gets out.
func apart(dir string) int {
	cmd := exec.Command("/proc/self/exe", os.Args[1:]...)
	cmd.Env = append(os.Environ(), apartVar+"="+dir, fmt.Sprintf("%s=/proc/%d/ns/net", tier.OutsideVar, os.Getpid()))
	cmd.Stdin = os.Stdin
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWNET, Pdeathsig: unix.SIGKILL}
	if err := cmd.Run(); err != nil {
		fmt.Fprintln(os.Stderr, "tests in a network of their own:", err)
		return 1
	}
	return 0
}

// raiseLoopback is "ip link set lo up".
func raiseLoopback() error {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	r, err := unix.NewIfreq("lo")
	if err != nil {
		return err
	}
	r.SetUint16(unix.IFF_UP | unix.IFF_RUNNING)
	return unix.IoctlIfreq(fd, unix.SIOCSIFFLAGS, r)
}

// nothingLeft tells of links and processes that the agents have not taken with them.
func nothingLeft() error {
	links, err := net.Interfaces()
	if err != nil {
		return err
	}
	if len(links) > 1 {
		return fmt.Errorf("the agents are gone, and left links: %v", links)
	}
	own, err := os.Readlink("/proc/self/ns/net")
	if err != nil {
		return err
	}
	spaces, err := filepath.Glob("/proc/[0-9]*/ns/net")
	if err != nil {
		return err
	}
	for _, path := range spaces {
		process := filepath.Dir(filepath.Dir(path))
		line, err := os.ReadFile(filepath.Join(process, "cmdline"))
		if space, _ := os.Readlink(path); space != own || err != nil || len(line) == 0 || process == fmt.Sprintf("/proc/%d", os.Getpid()) {
			continue // elsewhere, gone, or about to be
		}
		return fmt.Errorf("the agents are gone, and left a process: %s", bytes.ReplaceAll(line, []byte{0}, []byte(" ")))
	}
	return nil
}

// cmdArchive writes an image with the program guest, as docker save does.
func cmdArchive(ts *testscript.TestScript, neg bool, args []string) {
	usage(ts, neg, args, 2, "archive FILE NAME [VOLUME...]")
	ts.Check(faults.WriteImage(ts.MkAbs(args[0]), args[1], filepath.Join(filepath.Dir(binary), "guest"), args[2:]...))
}
