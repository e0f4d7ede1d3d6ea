package address

import (
	"log/slog"
	"net/netip"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/agent/config"
)

func TestWhatCountsAsAMove(t *testing.T) {
	list := func(text string) (out []netip.Addr) {
		for _, field := range strings.Fields(text) {
			out = append(out, netip.MustParseAddr(field))
		}
		return out
	}
	before := list("192.0.2.1 198.51.100.1")
	for _, c := range []struct {
		name, lost, outward string
		want                bool
	}{
		{"a new lease", "192.0.2.1", "198.51.100.1 192.0.2.9", true},
		{"a link that is down", "192.0.2.1", "198.51.100.1", false},
		{"one more address", "", "192.0.2.1 192.0.2.9", false},
		{"an address of the other family", "192.0.2.1", "2001:db8::1", false},
	} {
		if _, _, got := successor(list(c.lost), before, list(c.outward)); got != c.want {
			t.Errorf("%s: a move: %t", c.name, got)
		}
	}
	cfg := config.Default()
	cfg.BindAddr = "192.0.2.1"
	if why := moveObstacle(func() (*config.Config, error) { return cfg, nil }, before); !strings.Contains(why, "names 192.0.2.1") {
		t.Errorf("a fixed address: %q", why)
	}
}

func TestUnusedAddressCallsForANewAgent(t *testing.T) {
	w := Watch{
		Unused: func() (netip.Addr, bool) { return netip.MustParseAddr("192.0.2.9"), true },
		Reread: func() (*config.Config, error) { cfg := config.Default(); cfg.BindAddr = "127.0.0.1"; return cfg, nil },
		Log:    slog.New(slog.DiscardHandler),
	}
	if lost, moved := w.AwaitMove(t.Context()); !moved || len(lost) > 0 {
		t.Errorf("moved: %t, lost: %v", moved, lost)
	}
}
