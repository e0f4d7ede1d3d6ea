package faults

import (
	"bufio"
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/steppe-project/steppe/internal/test/tier"
)

const consoleDir = Root + "/website/console"

// TestConsole runs the console's tests in Chromium, on the first of two machines. They are in website/console/test,
// and ask for that machine's agent to be stopped or started with a line of output.
func TestConsole(t *testing.T) {
	tier.CI(t, tier.Root)
	testConsole(t, "")
}

func TestConsoleInDarkAndOnAPhone(t *testing.T) {
	tier.Rotating(t, tier.Root)
	testConsole(t, tier.Checkout("dist/screenshots"))
}

func testConsole(t *testing.T, screenshots string) {
	tier.Run(t, "website/console/build.sh", "browser")
	t.Parallel()
	busybox := must(exec.LookPath("busybox"))
	s := NewSite(t, Namespaces)
	first := s.Agent("n1", bothRoles+"acl {\n enabled = false\n token_min_expiration_ttl = \"1s\"\n}\n")
	first.Start()
	second := s.Agent("n2", clientOf(first))
	second.Start()
	// What the browser runs lacks the mark by which the site finds its tasks.
	t.Cleanup(first.PowerOff)
	t.Cleanup(second.PowerOff)
	s.Await("both nodes are ready", Patience, func() error { return first.Nodes(2) })

	shell := filepath.Join(t.TempDir(), "sh") // under this name, BusyBox is a shell with all of its commands
	if err := os.Symlink(busybox, shell); err != nil {
		t.Fatal(err)
	}
	if err := WriteImage(shell+".tar", "localhost/shell:1", shell); err != nil {
		t.Fatal(err)
	}
	s.Await("both nodes have the image", Patience, func() error { _, err := first.CLI("image", "load", shell+".tar"); return err })
	s.Await("the feature level", Patience, func() error { _, err := first.CLI("operator", "feature", "activate"); return err })
	token := must(first.API.ACL().Bootstrap(t.Context(), "", true)).SecretID

	// Chromium fails its requests when an interface changes, which happens all the time on a node, and never on the hub.
	browser := filepath.Join(t.TempDir(), "chromium")
	script := fmt.Sprintf("#!/bin/sh\nexec nsenter --net=/run/netns/%s %q \"$@\"\n", s.space("hub"), cmp.Or(os.Getenv("CHROMIUM"), "chromium-headless-shell"))
	if err := os.WriteFile(browser, []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	node := exec.CommandContext(t.Context(), "nsenter", "--net=/run/netns/"+s.space(first.Name), "node", "test/all.js")
	node.Dir = consoleDir
	node.Env = append(os.Environ(), "STEPPE="+Binary, "STEPPE_ADDR="+first.URL(), "STEPPE_TOKEN="+token, "CHROMIUM="+browser,
		"SCREENSHOTS="+screenshots, "BACKUPS="+t.TempDir())
	obey(t, node, first)
}

// obey runs the tests, and stops and starts the agent when they ask for it.
func obey(t *testing.T, node *exec.Cmd, a *Agent) {
	answers := must(node.StdinPipe())
	lines := bufio.NewReader(must(node.StdoutPipe()))
	node.Stderr = node.Stdout
	if err := node.Start(); err != nil {
		t.Fatal(err)
	}
	for {
		line, err := lines.ReadString('\n')
		if err != nil {
			break
		}
		fmt.Fprint(t.Output(), line)
		switch {
		case strings.HasSuffix(line, "please stop the agent\n"):
			a.Signal(syscall.SIGTERM)
			fmt.Fprintln(answers, "done")
		case strings.HasSuffix(line, "please start the agent\n"):
			a.Start()
			fmt.Fprintln(answers, "done")
		}
	}
	if err := node.Wait(); err != nil {
		t.Fatal(err)
	}
}
