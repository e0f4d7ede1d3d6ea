package agent

import (
	"bytes"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/agent/address"
	"github.com/steppe-project/steppe/agent/config"
	"github.com/steppe-project/steppe/agent/gossip"
	"github.com/steppe-project/steppe/agent/logs"
)

// A taken port stops an agent only if its configuration asks for that port.
func TestTakenDefaultPorts(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	cfg := config.Default()
	cfg.BindAddr = "127.0.0.1"
	cfg.DataDir = t.TempDir()
	cfg.Server.Enabled = true
	cfg.Server.DiskReserveMB = 1
	*cfg.Ports = config.Ports{WAN: config.NoWAN}
	var said bytes.Buffer
	hub, _ := logs.New(cfg, &said)
	a, err := New(cfg, hub)
	if err != nil {
		t.Fatal(err)
	}
	// The listener stands in for the default ports, which no test may take.
	cfg.Ports.Serf, cfg.Ports.WAN = config.DefaultSerfPort, config.DefaultWANPort
	a.ends.WAN = address.Endpoint{Bind: taken.Addr().String(), Advertise: taken.Addr().String()}
	if err := a.newWAN(); err != nil || a.wan.Addr() != a.gossip.Addr() {
		t.Fatalf("a server that did not ask for federation: %v", err)
	}
	_, _ = a.wan.Close(), a.gossip.Close()
	cfg.Server.RetryJoinWAN = []string{taken.Addr().String()}
	noWAN := a.newWAN()
	a.ends.Serf = a.ends.WAN
	if noWAN == nil || a.newGossip() == nil {
		t.Error("a server went on without a port that it needs")
	}
	cfg.Server.Enabled = false
	if err := a.newGossip(); err != nil || strings.HasSuffix(a.gossip.Addr(), ":0") {
		t.Errorf("a client found no free port: %v", err)
	}
	if err := a.release(); err != nil || !strings.Contains(said.String(), "federates on its serf port") {
		t.Errorf("%v; the log: %s", err, &said)
	}
}

func TestFailedServersOfARegionAreTriedLast(t *testing.T) {
	member := func(region, addr string, status gossip.Status) (m gossip.Member) {
		m.Meta.Region, m.Meta.RPCAddr, m.Status = region, addr, status
		return m
	}
	members := []gossip.Member{
		member("us", "us1", gossip.StatusFailed), member("us", "us2", gossip.StatusAlive),
		member("ap", "ap1", gossip.StatusFailed), member("ap", "ap2", gossip.StatusLeft),
		member("gone", "gone1", gossip.StatusLeft),
	}
	for region, want := range map[string][]string{"us": {"us2"}, "ap": {"ap1"}, "gone": nil, "moon": nil} {
		if got := serversToTry(members, region); !slices.Equal(got, want) {
			t.Errorf("region %s: %v, want %v", region, got, want)
		}
	}
}
