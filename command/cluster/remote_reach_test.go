//go:build linux

package cluster

import (
	"net/netip"
	"os"
	"path/filepath"
	"testing"

	"github.com/steppe-project/steppe/agent/config"
)

func TestOnlyAnAddressBeforeANATIsRemembered(t *testing.T) {
	for _, c := range []struct {
		destination, own string
		want             bool
	}{
		{"admin@203.0.113.10", "172.31.0.5", true},
		{"admin@203.0.113.10", "203.0.113.10", false},
		{"admin@203.0.113.10", "198.51.100.7", false},
		{"admin@203.0.113.10:2201", "172.31.0.5", false},
		{"admin@10.8.0.2", "172.31.0.5", false},
		{"admin@a.example.com", "172.31.0.5", false},
	} {
		h := &host{name: c.destination, state: state{Addresses: []netip.Addr{netip.MustParseAddr(c.own)}}}
		if got := h.addressBeforeNAT(); got.IsValid() != c.want {
			t.Errorf("%s with the address %s: got %v", c.destination, c.own, got)
		}
	}
}

func TestThePublicAddressIsConfigured(t *testing.T) {
	m, err := parsed(new(joinCmd), nil)
	if err != nil {
		t.Fatal(err)
	}
	m.configDir = t.TempDir()
	path := filepath.Join(m.configDir, configFile)
	for _, m.publicAddress = range []string{"203.0.113.10", "203.0.113.99"} { // a second setup keeps what the file has
		if err := os.WriteFile(path, m.text(), 0o600); err != nil {
			t.Fatal(err)
		}
		cfg := config.Default()
		if err := config.Load([]string{path}, cfg); err != nil || cfg.Client.Ingress.PublicAddress != "203.0.113.10" {
			t.Errorf("got %q, %v, want the first address", cfg.Client.Ingress.PublicAddress, err)
		}
	}
}
