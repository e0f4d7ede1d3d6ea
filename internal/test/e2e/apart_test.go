package e2e

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"path/filepath"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/steppe-project/steppe/internal/test/faults"
)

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
		isHarness := process == "/proc/1" || process == fmt.Sprintf("/proc/%d", os.Getpid())
		line, err := os.ReadFile(filepath.Join(process, "cmdline"))
		if space, _ := os.Readlink(path); space != own || err != nil || len(line) == 0 || isHarness {
			continue // elsewhere, gone, or about to be
		}
		return fmt.Errorf("the agents are gone, and left a process: %s", bytes.ReplaceAll(line, []byte{0}, []byte(" ")))
	}
	return nil
}

// cmdArchive writes an image with the program guest, as docker save does.
func cmdArchive(ts *testscript.TestScript, neg bool, args []string) {
	usage(ts, neg, args, 2, "archive FILE NAME [VOLUME...]")
	ts.Check(faults.WriteImage(ts.MkAbs(args[0]), args[1], guest(), args[2:]...))
}
