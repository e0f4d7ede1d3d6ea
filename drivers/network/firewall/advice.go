package firewall

import (
	"fmt"
	"slices"
	"strings"

	"github.com/google/nftables"

	"github.com/steppe-project/steppe/internal/seq"
)

// Path is the way that a container's packets take through the machine.
type Path int

// The paths.
const (
	// ToMachine is the path from a container to the name server and to programs on the host network.
	ToMachine Path = iota
	// Through is the path of packets forwarded between a container and other machines.
	Through
	// ThroughIPv6 is that path for IPv6.
	ThroughIPv6
)

// hookPaths maps each netfilter hook to the paths that pass through it.
var hookPaths = map[nftables.ChainHook][]Path{
	*nftables.ChainHookPrerouting: {ToMachine, Through}, *nftables.ChainHookPostrouting: {ToMachine, Through},
	*nftables.ChainHookInput: {ToMachine}, *nftables.ChainHookOutput: {ToMachine}, *nftables.ChainHookForward: {Through},
}

// Blame names the firewalls that may have dropped a Probe's packets, each with the command that opens it. If any
// firewalls are known for certain to drop them, only those are returned, and seen is true.
func (f *Table) Blame(r Config, path Path) (causes []string, seen bool, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	chains, err := f.others()
	sure, possible := legacyBlame(r.Bridge, path)
	to := Outside
	if path == ThroughIPv6 {
		to, path = Outside6, Through
	}
	for _, c := range chains {
		if !slices.Contains(hookPaths[*c.Hooknum], path) || !c.sees(to) {
			continue
		}
		p, filters := r.needed(c)
		if to.Is6() {
			p = r.leaving6()
		}
		if filters && p.droppedBy(c) {
			sure = append(sure, fmt.Sprintf("%s drops its packets: %s", c.owner(), c.remedy(r.Bridge)))
		} else if c.dropsByPolicy() || c.table.mayDrop(c.Name, map[string]bool{}) {
			possible = append(possible, fmt.Sprintf("%s may drop its packets: %s", c.owner(), c.remedy(r.Bridge)))
		}
	}
	if len(sure) > 0 {
		return slices.Compact(sure), true, err
	}
	return slices.Compact(possible), false, err
}

// Remarks describes what other firewalls block for containers that otherwise work, each with the command that
// allows it. These are not errors, since the operator may intend them.
func (f *Table) Remarks(r Config) ([]string, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	chains, err := f.others()
	out := Legacy(r.Bridge)
	for _, c := range chains {
		_, filters := r.needed(c)
		filters = filters && c.sees(Outside)
		if filters && r.closesTunnel(c) {
			out = append(out, fmt.Sprintf("%s seems to keep other nodes from this node's containers; to let them in, %s", c.owner(), c.remedy(r.Bridge)))
		}
		if !filters || c.table.owned {
			continue // skip firewalld: it uses verdict maps, which the packet simulation cannot follow
		}
		published := packet{in: r.Uplink, out: r.Bridge, from: Outside, to: r.container(), translated: true}
		if hooked(c.Chain, nftables.ChainHookForward) && r.Uplink != "" && published.droppedBy(c) {
			out = append(out, fmt.Sprintf("%s closes published ports on %s; to open them, %s", c.owner(), r.Uplink, c.remedy(r.Bridge)))
		}
		direct := packet{in: r.Bridge, from: r.container(), to: r.gateway()}
		if hooked(c.Chain, nftables.ChainHookInput) && c.Table.Name != firewalld && direct.droppedBy(c) {
			out = append(out, fmt.Sprintf("%s lets containers reach this machine's own ports only as services; to open all, %s", c.owner(), c.remedy(r.Bridge)))
		}
	}
	return out, err
}

// closesTunnel estimates whether a chain drops connections from other machines' containers to those on the bridge.
func (r Config) closesTunnel(c foreignChain) bool {
	if r.Mesh.Tunnel == "" || !hooked(c.Chain, nftables.ChainHookForward) {
		return false
	}
	return packet{in: r.Mesh.Tunnel, out: r.Bridge, from: r.Mesh.Range.Addr(), to: r.Mesh.Blocks[0].Addr()}.droppedBy(c)
}

// ofIPTables reports whether iptables-nft has made the chain.
func (c foreignChain) ofIPTables() bool {
	return c.iptables() != "" && slices.Contains(iptablesTables, c.Table.Name) && c.Name == legacyChains[*c.Hooknum]
}

// iptables returns the program for the chain's family, or "".
func (c foreignChain) iptables() string {
	return map[nftables.TableFamily]string{nftables.TableFamilyIPv4: "iptables", nftables.TableFamilyIPv6: "ip6tables"}[c.Table.Family]
}

func (c foreignChain) ofUFW() bool {
	return c.ofIPTables() && (c.jumpsTo("ufw-before-"+strings.ToLower(c.Name)) || c.jumpsTo("ufw6-before-"+strings.ToLower(c.Name)))
}

func (c foreignChain) owner() string {
	switch {
	case c.Table.Name == firewalld:
		return firewalld
	case c.ofUFW():
		return "ufw"
	case c.ofIPTables():
		return c.iptables() + "' chain " + c.Name
	}
	return fmt.Sprintf("chain %s of nftables' table %s", c.Name, c.Table.Name)
}

// remedy returns the advice for letting the bridge's traffic through the chain.
func (c foreignChain) remedy(bridge string) string {
	switch {
	case c.Table.Name == firewalld:
		return fmt.Sprintf("run firewall-cmd --permanent --zone=trusted --add-interface=%s --add-interface=%s && firewall-cmd --reload", bridge, Tunnels)
	case c.ofUFW() && hooked(c.Chain, nftables.ChainHookInput):
		return "run ufw allow in on " + bridge
	case c.ofIPTables():
		return "run " + iptablesCommand(c.iptables(), c.Table.Name, int(*c.Hooknum), bridge)
	}
	var commands, rules []string
	for _, direction := range directions[*c.Hooknum] {
		rule := fmt.Sprintf("%sifname %s accept", direction, bridge)
		if !c.routed() {
			rule = fmt.Sprintf("meta %sbrname %s accept", direction, bridge)
		}
		rules = append(rules, rule)
		commands = append(commands, fmt.Sprintf("nft insert rule %s %s %s %s", familyNames[c.Table.Family], c.Table.Name, c.Name, rule))
	}
	if c.table.owned {
		return "only the program that made it can change it; have that one add: " + strings.Join(rules, "; ")
	}
	return "run " + strings.Join(commands, " && ")
}

// directions lists for each hook whether the bridge is the input ("i") or output ("o") interface.
var directions = [...][]string{{"i"}, {"i"}, {"i", "o"}, {"o"}, {"o"}}

func iptablesCommand(program, table string, hook int, bridge string) string {
	if table != "filter" {
		program += " -t " + table
	}
	commands := seq.Map(directions[hook], func(direction string) string {
		return fmt.Sprintf("%s -I %s -%s %s -j ACCEPT", program, legacyChains[hook], direction, bridge)
	})
	return strings.Join(commands, " && ")
}
