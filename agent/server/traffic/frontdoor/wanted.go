package frontdoor

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/ipv6"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/tenancy"
)

const (
	// maxAddresses is the most nodes that one name gets. A marker has 255 bytes, of which maxListed are left to list their addresses.
	maxAddresses = 5
	maxListed    = 215
	// maxHost leaves room for the labels of a challenge and its marker.
	maxHost        = 229
	challengeLabel = "_acme-challenge."
)

// Names says which hosts get records and certificates through the zones. Any namespace may route a free host, which does no
// harm while somebody else decides where it points. The zones' credentials are not lent out so freely.
type Names struct {
	snap      *state.Snapshot
	reserving []*tenancy.Namespace
	// Wildcard covers the names that the cluster generates. It is empty unless the cluster's domain is in a zone.
	Wildcard string
}

// NamesOf returns the rules for a state.
func NamesOf(snap *state.Snapshot) *Names {
	n := &Names{snap: snap}
	if snap.Count(state.TableZones) == 0 {
		return n
	}
	if domain := snap.IngressSettings().Domain; snap.ZoneOf(domain) != nil {
		n.Wildcard = "*." + domain
	}
	n.reserving = slices.Collect(seq.Filter(snap.Namespaces(state.Range{}), func(ns *tenancy.Namespace) bool {
		return ns.Capabilities != nil && len(ns.Capabilities.RouteHosts) > 0
	}))
	return n
}

// Covered reports whether Wildcard stands for a host.
func (n *Names) Covered(host string) bool {
	return n.Wildcard != "" && routing.Wildcard(host) == n.Wildcard
}

// Refusal says why a host of a zone gets neither a record nor the DNS challenge for a namespace, or returns "".
func (n *Names) Refusal(namespace, host string) string {
	if n.snap.ZoneOf(host) == nil || n.Covered(host) {
		return ""
	}
	if strings.Contains(host, "_") || len(host) > maxHost {
		return fmt.Sprintf("it has an underscore, or more than %d characters", maxHost)
	}
	ns := cmp.Or(n.snap.Namespace(namespace), &tenancy.Namespace{})
	own := ns.Reservation(host)
	listed := slices.Contains(n.reserving, ns)
	if !listed && namespace != model.DefaultNamespace || ns.HostViolation(host) != "" {
		return fmt.Sprintf("it is not in the route_hosts of namespace %q, where an operator can add it", namespace)
	}
	if slices.ContainsFunc(n.reserving, func(other *tenancy.Namespace) bool { return other.Reservation(host) > own }) {
		return "it is reserved for another namespace"
	}
	return ""
}

// wanted is what one zone should have.
type wanted struct {
	// values are by name. A name without any keeps what it has.
	values map[string][]string
	// refused are the hosts that get no records, with the reasons.
	refused map[string]string
	// ingress are the addresses of the hosts.
	ingress []string
}

// apiName leads to the live servers. It cannot be guessed, as a user may hide the machines behind a proxy.
func apiName(z *routing.Zone) string {
	return fmt.Sprintf("steppe-%s.%s", z.Owner, z.Name)
}

func challengeName(host string) string { return challengeLabel + strings.TrimPrefix(host, "*.") }

func wantedIn(snap *state.Snapshot, z *routing.Zone, servers []string, v verdict) wanted {
	w := wanted{values: map[string][]string{}, refused: map[string]string{}, ingress: ingressAddresses(snap, z.Private, v)}
	names := NamesOf(snap)
	inZone := func(host string) bool { return z.Contains(host) && snap.ZoneOf(host) == z }
	if inZone(names.Wildcard) {
		w.values[names.Wildcard] = w.ingress
	}
	for e := range snap.ServedRoutes() {
		if !inZone(e.Host) || names.Covered(e.Host) {
			continue
		}
		if why := names.Refusal(e.Namespace, e.Host); why != "" {
			w.refused[e.Host] = why
			continue
		}
		w.values[e.Host] = w.ingress
		for above := parent(e.Host); z.Contains(above); above = parent(above) {
			if names.Covered(above) { // a wildcard does not answer for a name that has names below it
				w.values[above] = w.ingress
			}
		}
	}
	for c := range snap.Certificates() {
		if c.Challenge != nil && c.Challenge.Type == routing.ChallengeDNS && inZone(c.Host) {
			name := challengeName(c.Host) // a domain and its wildcard share it
			w.values[name] = append(w.values[name], challengeValue(c.Challenge))
		}
	}
	hosts := seq.Select(hostsOf(servers), func(host string) bool { return net.ParseIP(host).IsGlobalUnicast() })
	if len(hosts) > 0 {
		w.values[apiName(z)] = hosts[:min(len(hosts), maxAddresses)]
	}
	return w
}

func parent(name string) string {
	_, rest, _ := strings.Cut(name, ".")
	return rest
}

func alive(n *model.Node) bool {
	return n.Status == model.NodeStatusReady || n.Status == model.NodeStatusAway
}

func ingressNodes(snap *state.Snapshot) []*model.Node {
	return slices.Collect(seq.Filter(snap.Nodes(state.Range{}), func(n *model.Node) bool {
		return n.Attributes[routing.AttrHTTPPort] != "" || n.Attributes[routing.AttrHTTPSPort] != ""
	}))
}

func allAddresses(n *model.Node) []string {
	return append(ipv6.WithOthers(n), n.Attributes[routing.AttrAddress], n.Attributes[routing.AttrPublicAddress])
}

// usualPorts reports whether a browser finds a node's ingress. A NAT may forward to other ports.
func usualPorts(n *model.Node) bool {
	return n.Attributes[routing.AttrPublicAddress] != "" || n.Attributes[routing.AttrHTTPPort] == "80" || n.Attributes[routing.AttrHTTPSPort] == "443"
}

// addressOf returns the address at which clients reach a node's ingress from the internet or the private network, or "".
func addressOf(snap *state.Snapshot, n *model.Node, private bool) string {
	if given := net.ParseIP(n.Attributes[routing.AttrPublicAddress]); given != nil && !private {
		return given.String()
	}
	if peer := snap.MeshPeer(n.ID); private && peer != nil && peer.NAT != "" {
		return "" // its private network is not the cluster's
	}
	choice := append([]string{n.Attributes[model.AttrAddress]}, n.Addresses()...)
	if bound := n.Attributes[routing.AttrAddress]; bound != "" {
		choice = []string{bound}
	}
	for i, text := range choice {
		// Beside a private IPv4 address, one of IPv6 is often closed by the router.
		if a, _ := netip.ParseAddr(text); a.IsGlobalUnicast() && routing.PublicAddress(a) != private && (a.Is4() || i == 0) {
			return a.String()
		}
	}
	return ""
}

// ipv6Beside returns the IPv6 address that goes with a node's public IPv4 address, or "". If the operator has named the address of the
// ingress, it has no other.
func ipv6Beside(n *model.Node, address string) string {
	first, _ := netip.ParseAddr(address)
	own := ipv6.Of(n)
	if len(own) == 0 || !first.Is4() || !routing.PublicAddress(first) || n.Attributes[routing.AttrPublicAddress]+n.Attributes[routing.AttrAddress] != "" {
		return ""
	}
	if second, _ := netip.ParseAddr(own[0]); routing.PublicAddress(second) {
		return second.String()
	}
	return ""
}

// floatingFor returns the floating address if it is of the given kind.
func floatingFor(snap *state.Snapshot, private bool) []string {
	if a, err := netip.ParseAddr(snap.IngressSettings().Floating()); err == nil && routing.PublicAddress(a) != private {
		return []string{a.String()}
	}
	return nil
}

// ingressAddresses returns where hosts should point. It goes by the nodes' status, and so obeys the brake on mass loss.
func ingressAddresses(snap *state.Snapshot, private bool, v verdict) (addresses []string) {
	if floating := floatingFor(snap, private); floating != nil && v.lonely == "" {
		return floating
	}
	nodes := seq.Select(prefer(ingressNodes(snap), usualPorts), func(n *model.Node) bool {
		return alive(n) && n.Attributes[routing.AttrProblem] == "" && addressOf(snap, n, private) != ""
	})
	nodes = prefer(prefer(nodes, func(n *model.Node) bool { return v.avoided[n.ID] == "" }), staying)
	slices.SortStableFunc(nodes, func(a, b *model.Node) int { return cmp.Compare(a.CreateIndex, b.CreateIndex) }) // so a new node changes least
	var seconds []string
	for _, n := range nodes {
		if address := addressOf(snap, n, private); len(addresses) < maxAddresses && !slices.Contains(addresses, address) {
			addresses, seconds = append(addresses, address), append(seconds, ipv6Beside(n, address))
		}
	}
	for _, address := range seconds {
		if address != "" && len(strings.Join(addresses, " ")+" "+address) <= maxListed {
			seq.AddOnce(&addresses, address)
		}
	}
	slices.Sort(addresses)
	return addresses
}

// staying is false for a node that is drained, and so may be switched off.
func staying(n *model.Node) bool { return n.SchedulingEligibility != model.NodeIneligible }

// prefer returns the nodes that match, or all if none does.
func prefer(nodes []*model.Node, match func(*model.Node) bool) []*model.Node {
	if slices.ContainsFunc(nodes, match) {
		return seq.Select(nodes, match)
	}
	return nodes
}
