package faults

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/netns"
	"github.com/steppe-project/steppe/internal/test/tier"
)

// Kind says how a site's agents are networked.
type Kind int

// The ways in which a test cluster's agents can be networked.
const (
	// Loopback gives each agent a loopback address.
	Loopback Kind = iota
	// Namespaces gives each agent a network namespace; the test is skipped
	// where they cannot be made.
	Namespaces
)

// Site holds the agents of one test, and everything that must be cleaned up after it.
type Site struct {
	// ResolvConf, if set, is the file that agents and commands in namespaces see as /etc/resolv.conf.
	ResolvConf string

	t        testing.TB
	kind     Kind
	families Families
	tag      string // unique name, used in the names of all the site's resources
	dir      string
	key      string // the region's encryption key
	second   byte   // the second byte of the loopback addresses
	third    byte
	agents   []*Agent
	// judge, if set, is called after each command that exits with 0.
	judge func(args []string, began time.Time)
}

// sites counts the sites of this process, so that each gets different addresses.
var sites atomic.Uint32

// NewSite returns a site without agents, which is removed when the test ends.
func NewSite(t testing.TB, kind Kind) *Site {
	t.Helper()
	return newSite(t, kind, OnlyIPv4)
}

func newSite(t testing.TB, kind Kind, families Families) *Site {
	t.Helper()
	var noise [3 + 32]byte
	if _, err := rand.Read(noise[:]); err != nil {
		t.Fatal(err)
	}
	s := &Site{
		t: t, kind: kind, families: families, tag: "stf" + hex.EncodeToString(noise[:3]),
		key:    base64.StdEncoding.EncodeToString(noise[3:]),
		second: 64 + noise[0]%128, third: byte(sites.Add(1)),
	}
	s.dir = filepath.Join(scratch, s.tag)
	t.Cleanup(s.close)
	if err := os.Mkdir(s.dir, 0o755); err != nil {
		t.Fatal(err)
	}
	if kind == Namespaces {
		s.makeHub()
	}
	return s
}

// Key is the region's key in base64.
func (s *Site) Key() string { return s.key }

// Dir is where the site's files are.
func (s *Site) Dir() string { return s.dir }

// Await polls until check returns nil, and fails the test after patience. It
// returns how long it took.
func (s *Site) Await(what string, patience time.Duration, check func() error) time.Duration {
	s.t.Helper()
	start := time.Now()
	var err error
	tries := Attempts(patience)
	if _, measures := s.t.(*testing.B); measures { // long pauses would add to the figure
		tries = attempts(patience, pollEvery)
	}
	for range tries {
		if err = check(); err == nil {
			return time.Since(start)
		}
	}
	s.t.Fatalf("%s: not within %v: %v\n%s", what, patience, err, s.logs())
	return 0
}

// logs returns the tail of every agent's log.
func (s *Site) logs() string {
	var b strings.Builder
	for _, a := range s.agents {
		fmt.Fprintf(&b, "--- log of %s\n%s\n", a.Name, a.Log(4000))
	}
	return b.String()
}

// ip runs iproute2.
func (s *Site) ip(args ...string) error {
	out, err := exec.Command("ip", args...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("ip %s: %w: %s", strings.Join(args, " "), err, out)
	}
	return nil
}

func (s *Site) space(name string) string { return s.tag + "-" + name }

// subnet is the same for all test clusters. They do not conflict, because each has its own network namespaces.
const subnet = "10.213.77."

// makeHub makes the namespace that holds the bridge, or skips the test.
func (s *Site) makeHub() {
	s.t.Helper()
	tier.Needs(s.t, tier.Root)
	hub := s.space("hub")
	if err := s.ip("netns", "add", hub); err != nil {
		s.t.Skipf("no network namespaces here: %v", err)
	}
	for _, args := range [][]string{
		{"-n", hub, "link", "set", "lo", "up"},
		{"-n", hub, "link", "add", "br0", "type", "bridge"},
		{"-n", hub, "addr", "add", subnet + "1/24", "dev", "br0"},
		{"-n", hub, "link", "set", "br0", "up"},
	} {
		if err := s.ip(args...); err != nil {
			s.t.Fatal(err)
		}
	}
	if s.families != OnlyIPv4 {
		s.addAddress("hub", "br0", subnet6+"1", "")
	}
}

// plug creates a network namespace, links it to the hub, and applies the given settings to the hub's end of the link.
func (s *Site) plug(name, addr, gateway string, settings ...string) {
	s.t.Helper()
	hub, own := s.space("hub"), s.space(name)
	for _, args := range [][]string{
		{"netns", "add", own},
		{"-n", hub, "link", "add", "v" + name, "type", "veth", "peer", "name", "eth0", "netns", own},
		append([]string{"-n", hub, "link", "set", "v" + name, "up"}, settings...),
		{"-n", own, "link", "set", "eth0", "up"},
		{"-n", own, "link", "set", "lo", "up"},
	} {
		if err := s.ip(args...); err != nil {
			s.t.Fatal(err)
		}
	}
	s.addAddress(name, "eth0", addr, gateway)
}

// Cut disconnects an agent's machine from the network.
func (s *Site) Cut(a *Agent) { s.cable(a, "down") }

// Heal undoes Cut.
func (s *Site) Heal(a *Agent) { s.cable(a, "up") }

func (s *Site) cable(a *Agent, state string) {
	s.t.Helper()
	if err := s.ip("-n", s.space("hub"), "link", "set", "v"+a.Name, state); err != nil {
		s.t.Fatal(err)
	}
}

// dial opens a connection from the hub's namespace if the site has one, and otherwise from this machine.
func (s *Site) dial(ctx context.Context, network, address string) (net.Conn, error) {
	d := net.Dialer{Timeout: 5 * time.Second}
	if s.kind == Loopback {
		return d.DialContext(ctx, network, address)
	}
	return inSpace("/run/netns/"+s.space("hub"), func() (net.Conn, error) { return d.DialContext(ctx, network, s.dialled(address)) })
}

// inSpace calls open on a thread in another network namespace. A socket stays in the namespace in which it was created.
func inSpace[T any](path string, open func() (T, error)) (c T, err error) {
	err = netns.Within(path, func() error {
		c, err = open()
		return err
	})
	return c, err
}

// close stops and removes everything that belongs to the site, and reports what it could not clean up.
func (s *Site) close() {
	if s.t.Failed() {
		s.t.Log(s.logs())
	}
	var errs []error
	for _, a := range s.agents {
		a.reap()
	}
	errs = append(errs, s.killAll(), s.removeGroups(), s.unmount(), s.removeNetworks())
	if s.kind == Namespaces {
		for _, a := range s.agents {
			errs = append(errs, s.removeSpace(a.Name))
		}
		errs = append(errs, s.removeSpace("hub"))
	}
	errs = append(errs, os.RemoveAll(s.dir))
	if err := errors.Join(errs...); err != nil {
		s.t.Errorf("the site was not removed cleanly: %v", err)
	}
}

// removeNetworks removes the network plugins' records and namespaces, as a boot would.
func (s *Site) removeNetworks() error {
	owners, err := filepath.Glob("/run/steppe/networks/*/owner")
	errs := []error{err}
	for _, file := range owners {
		if owner, err := os.ReadFile(file); err != nil || !strings.HasPrefix(string(owner), s.dir+"/") {
			continue
		}
		spaces, _ := filepath.Glob(filepath.Join(filepath.Dir(file), "namespaces", "*"))
		for _, path := range spaces {
			_ = unix.Unmount(path, unix.MNT_DETACH) // if this fails, RemoveAll below reports it
		}
		files, _ := filepath.Glob(filepath.Join(filepath.Dir(file), "*"))
		for _, path := range files {
			if path != file {
				errs = append(errs, os.RemoveAll(path))
			}
		}
		errs = append(errs, os.Remove(file)) // last: once this file is gone, another agent may claim the directory
	}
	return errors.Join(errs...)
}

func (s *Site) removeSpace(name string) error {
	if _, err := os.Stat("/run/netns/" + s.space(name)); err != nil {
		return nil
	}
	return s.ip("netns", "del", s.space(name))
}

// unmount detaches every mount below the site's directory, deepest first.
func (s *Site) unmount() error {
	var errs []error
	paths := s.Mounts()
	for i := len(paths) - 1; i >= 0; i-- {
		if err := unix.Unmount(paths[i], unix.MNT_DETACH); err != nil {
			errs = append(errs, fmt.Errorf("unmount %s: %w", paths[i], err))
		}
	}
	return errors.Join(errs...)
}

// Mounts lists the mount points below the site's directory, in order of mounting.
func (s *Site) Mounts() []string {
	b, err := os.ReadFile("/proc/self/mounts")
	if err != nil {
		s.t.Error(err)
	}
	var out []string
	for line := range strings.Lines(string(b)) {
		if f := strings.Fields(line); len(f) > 1 && strings.HasPrefix(f[1], s.dir+"/") {
			out = append(out, f[1])
		}
	}
	return out
}
