package faults

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
)

// The table that holds the rules of Drop and Lose in an agent's namespace.
const table = "inet steppe_faults"

// Drop makes an agent's machine drop all packets from the given agents; its own packets still reach them. It
// replaces that machine's earlier rules.
func (s *Site) Drop(a *Agent, from ...*Agent) {
	s.t.Helper()
	s.rules(a, from, "drop")
}

// Lose makes an agent's machine drop the given percentage of the packets from the given agents.
func (s *Site) Lose(a *Agent, percent int, from ...*Agent) {
	s.t.Helper()
	s.rules(a, from, fmt.Sprintf("numgen random mod 100 < %d drop", percent))
}

// Clear removes the rules that Drop and Lose installed on an agent's machine.
func (s *Site) Clear(a *Agent) {
	s.t.Helper()
	if err := s.nft(a, "add table "+table+"\ndelete table "+table+"\n"); err != nil {
		s.t.Fatal(err)
	}
}

func (s *Site) rules(a *Agent, from []*Agent, verdict string) {
	s.t.Helper()
	addrs := seq.Map(from, func(f *Agent) string { return f.Addr })
	err := s.nft(a, fmt.Sprintf("add table %s\ndelete table %s\ntable %s {\n chain in {\n  type filter hook input priority 0;\n  ip saddr { %s } %s\n }\n}\n",
		table, table, table, strings.Join(addrs, ", "), verdict))
	if err != nil {
		s.t.Fatal(err)
	}
}

// nft runs rules in an agent's namespace.
func (s *Site) nft(a *Agent, rules string) error {
	cmd := exec.Command("nsenter", "--net=/run/netns/"+s.space(a.Name), "nft", "-f", "-")
	cmd.Stdin = strings.NewReader(rules)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("nft: %w: %s", err, out)
	}
	return nil
}

// CanFilter returns an error if packet filtering is not available here.
func (s *Site) CanFilter(a *Agent) error {
	return s.nft(a, "add table "+table+"\ndelete table "+table+"\n")
}

// Freeze stops the agent's process where it stands (SIGSTOP).
func (a *Agent) Freeze() { a.signal(syscall.SIGSTOP) }

// Thaw resumes a frozen process (SIGCONT).
func (a *Agent) Thaw() { a.signal(syscall.SIGCONT) }

func (a *Agent) signal(sig syscall.Signal) {
	a.site.t.Helper()
	if err := a.cmd.Process.Signal(sig); err != nil {
		a.site.t.Fatalf("signal %s: %v", a.Name, err)
	}
}

// Up tells whether the agent was started and not ended by the test.
func (a *Agent) Up() bool { return a.cmd != nil }

func (a *Agent) clockPath() string { return a.conf + ".clock" }

// SetClock sets the wall clock of the agent's server role ahead, or back when offset is negative.
func (a *Agent) SetClock(offset time.Duration) {
	a.site.t.Helper()
	if err := os.WriteFile(a.clockPath()+".new", []byte(offset.String()), 0o644); err != nil {
		a.site.t.Fatal(err)
	}
	if err := os.Rename(a.clockPath()+".new", a.clockPath()); err != nil {
		a.site.t.Fatal(err)
	}
}

// Tag returns the site's unique name.
func (s *Site) Tag() string { return s.tag }
