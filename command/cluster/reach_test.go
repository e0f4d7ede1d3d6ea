//go:build linux

package cluster

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/agent/config"
	"github.com/steppe-project/steppe/command/base"
)

// listen returns a port that is open at these hosts.
func listen(t *testing.T, hosts ...string) string {
	t.Helper()
	port := "0"
	for _, host := range hosts {
		l, err := net.Listen("tcp", net.JoinHostPort(host, port))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { l.Close() })
		_, port, _ = net.SplitHostPort(l.Addr().String())
	}
	return port
}

func TestCheckAdvertised(t *testing.T) {
	const dialled, other, elsewhere = "127.0.47.1", "127.0.47.2", "127.0.47.3"
	for name, c := range map[string]struct {
		rpcAt                []string
		gossipAt, advertised string
		begins               string
		move                 bool
	}{
		"closed port":                  {[]string{dialled}, elsewhere, dialled, "this machine does not reach the gossip port", false},
		"closed port at other address": {[]string{dialled, other}, elsewhere, other, "this machine does not reach the gossip port", false},
		"other network":                {[]string{dialled}, dialled, other, "the servers advertise", true},
		"both":                         {[]string{dialled}, elsewhere, other, "this machine does not reach the gossip port", true},
	} {
		// A subtest closes its listeners, whose port the next case could otherwise get at another address.
		t.Run(name, func(t *testing.T) {
			gossip := c.advertised + ":" + listen(t, c.gossipAt)
			text := fmt.Sprint(new(joinCmd).checkAdvertised(t.Context(), &base.IO{}, dialled+":"+listen(t, c.rpcAt...), []string{gossip}, 4650))
			if !strings.HasPrefix(text, c.begins) || !strings.Contains(text, gossip) || !strings.Contains(text, "firewall") ||
				strings.Contains(text, "init -advertise") != c.move {
				t.Errorf("%s: %s", name, text)
			}
			if !strings.Contains(text, "4650/udp") {
				t.Errorf("%s: the network's port is not named: %s", name, text)
			}
		})
	}
}

func TestHealthText(t *testing.T) {
	got := healthText(errors.New(`{"client":{"ok":false,"message":"no server is known"},"server":{"ok":true,"message":"ok"}}`))
	if got != "as a client, no server is known" {
		t.Error(got)
	}
}

func TestForeignAdvertise(t *testing.T) {
	m := machine{options: options{advertise: "192.0.2.77", dataDir: t.TempDir()}, noStart: true, cfg: config.Default()}
	m.cfg.BindAddr = "127.0.0.1"
	var out strings.Builder
	report(&base.IO{Err: &out}, m.examine(t.Context()))
	if !strings.Contains(out.String(), "does not have the address 192.0.2.77") {
		t.Error(out.String())
	}
}
