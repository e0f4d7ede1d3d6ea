package faults

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/internal/test/tier"
)

// names waits until a command fails with some words, and without advice about the tunnel's port.
func (s *shop) names(a *Agent, command, words string) {
	s.t.Helper()
	s.Await(command+" names the cause on "+a.Name, 2*Patience, func() error {
		out, err := a.CLI(strings.Fields(command)...)
		if err == nil || !strings.Contains(out, words) || strings.Contains(out, "open UDP port") || strings.Contains(out, "open 4650/udp") {
			return fmt.Errorf("want a failure with %q, got %v\n%s", words, err, out)
		}
		return nil
	})
}

func TestNetworkChecksReachContainers(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	s := newEmptyShop(t, OnlyIPv4)
	n1, n2 := s.nodes[0], s.nodes[1]
	onN2 := func(line string) {
		t.Helper()
		if out, err := exec.Command("nsenter", "--net=/run/netns/"+s.space(n2.Name), "sh", "-ec", line).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", line, err, out)
		}
	}
	s.cli("network", "enable", "-range", networkRange)

	for _, rule := range []string{"reject with icmpx admin-prohibited", "meta l4proto tcp drop"} {
		t.Log("a firewall that lets containers out, and has for the tunnel:", rule)
		s.must(s.nft(n2, `table inet own { chain on { type filter hook forward priority 10; ct state new iifname "stwg-*" `+rule+"; }; }\n"))
		s.names(n1, "network status", "--add-interface=stwg-+")
		s.names(n2, "doctor", "chain on of nftables' table own seems to keep other nodes")
		s.must(s.nft(n2, "delete table inet own\n"))
	}

	t.Log("a VPN's route in a table of its own")
	onN2("ip link add vpn0 up type bridge; ip route add 10.96.0.0/12 dev vpn0 table 52; ip rule add lookup 52 priority 5270")
	const remedy = "ip rule add to " + networkRange + " lookup main priority 1"
	s.names(n1, "network status", remedy)
	s.names(n2, "doctor", "leave by vpn0")
	onN2(remedy)
	s.status("3 of 3")

	t.Log("forwarding is switched off on the tunnel")
	onN2("echo 0 | tee /proc/sys/net/ipv4/conf/stwg-*/forwarding")
	s.status("3 of 3")
}
