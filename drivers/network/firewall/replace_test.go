package firewall

import (
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/netns"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/plugins"
)

// isolated returns a function that runs a step in a new network namespace, which has only its loopback.
func isolated(t *testing.T) func(step func() error) {
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	path := filepath.Join(t.TempDir(), "net")
	if err := netns.New(path); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = netns.Remove(path) })
	inside := func(step func() error) {
		if err := netns.Within(path, step); err != nil {
			t.Error(err)
		}
	}
	inside(exec.Command("ip", "link", "set", "lo", "up").Run)
	return inside
}

// TestReplacementHasNoGap floods a port that a table shields, by redirecting or dropping, while the table is replaced.
func TestReplacementHasNoGap(t *testing.T) {
	tier.CI(t)
	shielded, elsewhere := netip.MustParseAddrPort("127.0.0.2:80"), netip.MustParseAddrPort("127.0.0.3:80")
	ports := New()
	services := ports.NewServices("0")
	defer ports.Close()
	defer services.Close()
	ports.Know(map[Port]Target{{unix.IPPROTO_UDP, shielded.Addr(), 80}: {Addr: elsewhere.Addr(), Port: 80}})
	closed := Guarded{plugins.Guard{ID: "db", Inbound: &plugins.Filter{}}, []netip.Addr{shielded.Addr()}}
	policy := &Policy{config: PolicyConfig{Bridge: "br0", Guards: []Guarded{closed}}}
	defer policy.Close()
	for name, replace := range map[string]func() error{
		"ports": func() error {
			return ports.Install(Config{Bridge: "br0", Subnet: netip.MustParsePrefix("172.26.64.0/20")})
		},
		"services": func() error { return services.Install(ServicesConfig{Bridge: "br0"}, Slots{shielded: {elsewhere}}) },
		"policy":   policy.replace,
		"inside":   Inside{Upstreams: map[netip.AddrPort]netip.AddrPort{shielded: elsewhere}}.Install,
	} {
		t.Run(name, func(t *testing.T) {
			inside := isolated(t)
			var server *net.UDPConn
			inside(func() (err error) {
				server, err = net.ListenUDP("udp4", net.UDPAddrFromAddrPort(shielded))
				return err
			})
			defer server.Close()
			// A dropped packet leaves no connection behind, so each one passes the NAT chains.
			inside(exec.Command("nft", "table ip sink { chain out { type filter hook output priority 10; ip daddr 127.0.0.3 drop; }; }").Run)
			inside(replace)
			var stop atomic.Bool
			var flood sync.WaitGroup
			flood.Go(func() { inside(func() error { return sendUntil(&stop, shielded) }) })
			for range 50 {
				inside(replace)
			}
			stop.Store(true)
			flood.Wait()
			_ = server.SetReadDeadline(time.Now().Add(100 * time.Millisecond))
			if _, err := server.Read(make([]byte, 1)); err == nil {
				t.Error("a packet has passed neither the old rules nor the new ones")
			}
		})
	}
}

func TestAbandonedStandInIsSwept(t *testing.T) {
	inside := isolated(t)
	inside(exec.Command("nft", "table ip steppe-next/steppe-br0 { chain publish { }; chain other { }; }").Run)
	var janitor Janitor
	defer janitor.Close()
	for sweep, want := range []int{0, 1, 0} {
		inside(func() error {
			removed, err := janitor.Sweep(func(string) bool { return true }, nil)
			if len(removed) != want {
				t.Errorf("sweep %d has removed %q", sweep, removed)
			}
			return err
		})
	}
}

// sendUntil sends datagrams as a user whom policies bind.
func sendUntil(stop *atomic.Bool, to netip.AddrPort) error {
	_ = unix.Setfsuid(65534)
	client, err := net.ListenUDP("udp4", &net.UDPAddr{IP: localhost.AsSlice()})
	_ = unix.Setfsuid(0)
	if err != nil {
		return err
	}
	for !stop.Load() {
		_, _ = client.WriteToUDPAddrPort([]byte{0}, to) // fails when the packet is dropped
	}
	return client.Close()
}
