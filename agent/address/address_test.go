package address

import (
	"strings"
	"testing"

	"github.com/steppe-project/steppe/agent/config"
)

func TestAddressesAreResolved(t *testing.T) {
	cfg := config.Default()
	cfg.BindAddr = "127.0.0.1"
	cfg.Addresses.HTTP = "127.0.0.2"
	cfg.Advertise.RPC = "10.1.2.3:7777"
	cfg.Advertise.Serf = "10.1.2.3"
	cfg.Advertise.WAN = "10.9.9.9"
	e, err := Resolve(cfg)
	if err != nil {
		t.Fatal(err)
	}
	want := Endpoints{
		HTTP: Endpoint{"127.0.0.2:4646", "127.0.0.2:4646"}, RPC: Endpoint{"127.0.0.1:4647", "10.1.2.3:7777"},
		Serf: Endpoint{"127.0.0.1:4648", "10.1.2.3:4648"}, WAN: Endpoint{"127.0.0.1:4649", "10.9.9.9:4649"},
	}
	if e != want {
		t.Fatalf("%+v", e)
	}
	l, err := Listen("http", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if _, err := Listen("http", l.Addr().String()); err == nil || !strings.Contains(err.Error(), "another process uses the port") {
		t.Fatalf("a taken port: %v", err)
	}
	if got := WithPort("1.2.3.4:0", l); !strings.HasPrefix(got, "1.2.3.4:") || got == "1.2.3.4:0" {
		t.Fatalf("chosen port: %s", got)
	}
}

func TestWhereAgentsGossip(t *testing.T) {
	for addr, want := range map[string]string{
		"10.0.0.1": "10.0.0.1:4648", "10.0.0.1:4647": "10.0.0.1:4648", "10.0.0.1:4649": "10.0.0.1:4649",
		"[::1]:4647": "[::1]:4648", "::1": "[::1]:4648", "node": "node:4648",
	} {
		if got := Gossip(addr); got != want {
			t.Errorf("%s: %s, not %s", addr, got, want)
		}
	}
}
