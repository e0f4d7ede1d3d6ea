package bridge

import (
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/steppe-project/steppe/drivers/network/firewall"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/plugins"
	"github.com/steppe-project/steppe/plugins/suite"
)

// online returns a driver on a machine with a default route, and the machine that the route leads to. The test
// triggers repairs itself, and its firewalls are removed when it ends.
func online(t *testing.T) (*Driver, string) {
	t.Helper()
	d := started(t, nil)
	d.stop()
	d.watching.Wait()
	d.trials.probeTime /= 10
	other := machine(t, "192.0.2.1/24", "192.0.2.2/24")
	if err := netlink.RouteAdd(&netlink.Route{Gw: []byte{192, 0, 2, 2}}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { run(t, "nft", "flush", "ruleset") })
	return d, other
}

func shell(t *testing.T, line string) {
	t.Helper()
	run(t, strings.Fields(line)[0], "--version")
	run(t, "sh", "-ec", line)
}

func remarksOf(f *plugins.Fingerprint) string { return f.Attributes[plugins.AttrFirewall].Text() }

// TestOpenedFirewalls checks that firewalls that would block containers are opened for them, even if the rules are
// added later.
func TestOpenedFirewalls(t *testing.T) {
	tier.CI(t)
	const chains = `chain in { type filter hook input priority 0; iif lo accept; ct state established accept; %s; }; ` +
		`chain on { type filter hook forward priority 0; %s; }`
	nft := func(extra, rule string) string {
		return "nft 'table inet own { " + extra + strings.ReplaceAll(chains, "%s", rule) + "; }'"
	}
	for name, rules := range map[string]string{
		"last REJECT": "iptables-nft -A INPUT -j REJECT; iptables-nft -A FORWARD -j REJECT --reject-with icmp-host-prohibited",
		"jump": "iptables-nft -N last; iptables-nft -A last -j LOG; iptables-nft -A last -j DROP; " +
			"iptables-nft -A INPUT -j last; iptables-nft -A FORWARD -g last",
		"new":        "iptables-nft -A INPUT -m conntrack --ctstate NEW -m comment --comment no -j DROP; iptables-nft -A FORWARD -p tcp -j REJECT",
		"output":     "iptables-nft -P OUTPUT DROP",
		"nft jump":   nft("chain last { counter reject; }; ", "ct original ip daddr 10.0.0.1 accept; jump last"),
		"nft not lo": nft("", "iifname != lo ct state new drop"),
	} {
		t.Run(name, func(t *testing.T) {
			d, other := online(t)
			s := attach(t, d, "web", port(8080, 80))
			suite.Greet(t, s.Path, 80, "web")
			suite.Greet(t, other, 90, "other")
			d.fingerprint()
			shell(t, rules)
			if !d.trialDue() {
				t.Error("the change was not noticed")
			}
			if f := d.fingerprint(); f.Health != plugins.Healthy {
				t.Fatal(f.Description)
			}
			if d.trialDue() {
				t.Error("the trial's own rules call for another one")
			}
			wants(t, other, "192.0.2.1:8080", "web 192.0.2.2")
			wants(t, s.Path, "192.0.2.2:90", "other 192.0.2.1")
		})
	}
}

// TestNamedFirewalls checks that a firewall that cannot be opened fails the connectivity test, and that the
// suggested command fixes it.
func TestNamedFirewalls(t *testing.T) {
	tier.CI(t)
	for name, c := range map[string]struct{ rules, lost string }{
		"verdict map": {"nft 'table inet own { chain no { reject; }; chain on { type filter hook forward priority 0; ct state vmap { new : jump no }; }; }'",
			"other machines"},
		"prerouting": {"iptables-nft -t raw -A PREROUTING -p udp --dport 53 -j DROP", "the name server"},
		"legacy": {"iptables-legacy -N no; iptables-legacy -A no -j REJECT; iptables-legacy -A INPUT -j no; iptables-legacy -A FORWARD -j no",
			"the name server or the node, nor other machines"},
	} {
		t.Run(name, func(t *testing.T) {
			d, _ := online(t)
			shell(t, c.rules)
			if name == "legacy" {
				defer shell(t, "iptables-legacy -F; iptables-legacy -X")
			}
			f := d.fingerprint()
			if f.Health != plugins.Unhealthy || !strings.Contains(f.Description, "does not reach "+c.lost+";") {
				t.Fatalf("%+v", f)
			}
			for _, command := range regexp.MustCompile(`run ([^;]+)`).FindAllStringSubmatch(remarksOf(f), -1) {
				shell(t, strings.ReplaceAll(command[1], "iptables ", "iptables-nft "))
			}
			if after := d.fingerprint(); after.Health != plugins.Healthy {
				t.Errorf("after the commands of %q: %s", f.Description, after.Description)
			}
		})
	}
}

// own makes a table that only its process may change, as firewalld does.
func own(t *testing.T, rule string) {
	t.Helper()
	run(t, "nft", "--version")
	cmd := exec.Command("nft", "-i")
	in, _ := cmd.StdinPipe()
	out, _ := cmd.StdoutPipe()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		in.Close()
		_ = cmd.Wait()
	})
	_, _ = in.Write(
		[]byte("add table inet firewalld { flags owner; chain filter_FORWARD { type filter hook forward priority 10; " + rule + "; }; }\nlist tables\n"))
	for seen, buffer := "", make([]byte, 512); !strings.Contains(seen, "\ntable inet firewalld") && !strings.HasPrefix(seen, "table inet firewalld"); {
		n, err := out.Read(buffer)
		if err != nil {
			t.Fatalf("%v after %q", err, seen)
		}
		seen += string(buffer[:n])
	}
}

func TestOwnedFirewall(t *testing.T) {
	t.Run("open", func(t *testing.T) {
		d, _ := online(t)
		own(t, "accept")
		attach(t, d, "web")
		if f := d.fingerprint(); f.Health != plugins.Healthy || len(d.reconcile()) > 0 {
			t.Errorf("%+v", f)
		}
	})
	t.Run("closed", func(t *testing.T) {
		d, _ := online(t)
		own(t, "reject")
		if f := d.fingerprint(); f.Health != plugins.Unhealthy || !strings.Contains(f.Description, "--zone=trusted --add-interface=steppe0") {
			t.Errorf("%+v", f)
		}
	})
}

// TestLimitingFirewall checks that rules that block only some traffic stay in force and are reported.
func TestLimitingFirewall(t *testing.T) {
	d, other := online(t)
	shell(t, "iptables-nft -A FORWARD -i lan0 -m conntrack --ctstate NEW -j DROP")
	s := attach(t, d, "web", port(8080, 80))
	suite.Greet(t, s.Path, 80, "web")
	if _, err := quickly(other, "192.0.2.1:8080"); err == nil {
		t.Error("the operator's rule was undone")
	}
	if f := d.fingerprint(); f.Health != plugins.Healthy || !strings.Contains(remarksOf(f), "closes published ports on lan0") {
		t.Errorf("%+v: %s", f, remarksOf(f))
	}
}

// TestTrialWithoutAgent checks that the connectivity test leaves nothing behind on an empty machine, and does not
// touch the networks of another process.
func TestTrialWithoutAgent(t *testing.T) {
	d, other := online(t)
	shell(t, "iptables-nft -P FORWARD DROP; nft 'table ip seen { chain out { type filter hook postrouting priority 500; ip daddr "+
		firewall.Outside.String()+" counter; }; }'")
	counters := regexp.MustCompile(`counter packets \d+ bytes \d+`)
	try := func() {
		t.Helper()
		before := counters.ReplaceAllString(state(t, d.files.dir), "")
		if f, err := Trial(t.Context(), "", "", nil); err != nil || f.Health != plugins.Healthy {
			t.Fatalf("%+v, %v", f, err)
		}
		if after := counters.ReplaceAllString(state(t, d.files.dir), ""); after != before {
			t.Errorf("before\n%s\nafter\n%s", before, after)
		}
	}
	try()
	s := attach(t, d, "web", port(8080, 80))
	suite.Greet(t, s.Path, 80, "web")
	try()
	wants(t, other, "192.0.2.1:8080", "web 192.0.2.2")
	if seen := run(t, "nft", "list", "table", "ip", "seen"); !strings.Contains(seen, "packets 0") {
		t.Errorf("a probe has left the machine:\n%s", seen)
	}
}

// steppe init stops the agent that the package has just started, whose plugin may be in its first self-test.
func TestTrialBesideASelfTestThatEnds(t *testing.T) {
	d, _ := online(t)
	n := d.lockNetwork(trialID)
	defer d.unlockNetwork(n)
	d.trials.active.Store(true)
	if found := d.tryNetwork(n); found.err != nil {
		t.Fatal(found.err)
	}
	d.trials.active.Store(false)
	d.services.stopServer()
	if f, err := Trial(t.Context(), "", "", nil); err != nil || f.Health != plugins.Healthy {
		t.Errorf("%+v, %v", f, err)
	}
	if err := d.detach(n); err != nil {
		t.Error(err)
	}
}

func TestForwardingThatWasSwitchedOff(t *testing.T) {
	d, other := online(t)
	s := attach(t, d, "web")
	suite.Greet(t, other, 90, "other")
	run(t, "sh", "-ec", "ip link add lan9 up type bridge; ip addr add 198.51.100.1/24 dev lan9; echo 0 | tee /proc/sys/net/ipv4/conf/lan?/forwarding")
	defer run(t, "ip", "link", "del", "lan9")
	hasLines(t, strings.Join(d.reconcile(), "\n"), map[string]bool{"lan0/forwarding is not 1": true})
	wants(t, s.Path, "192.0.2.2:90", "other 192.0.2.1")
	hasLines(t, remarksOf(d.fingerprint()), map[string]bool{"switched off on lan9": true, "lan0": false})
}

func TestARouteInAnotherTableIsNamed(t *testing.T) {
	d, _ := online(t)
	run(t, "sh", "-ec", "ip route add 172.16.0.0/12 dev lan0 table 52; ip rule add lookup 52")
	defer run(t, "ip", "rule", "del", "lookup", "52")
	hasLines(t, d.fingerprint().Description, map[string]bool{"leave by lan0 instead of steppe0, because of the route to 172.16.0.0/12 in table 52": true})
}
