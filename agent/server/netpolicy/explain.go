package netpolicy

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/mesh"
	"github.com/steppe-project/steppe/model/policy"
)

// maxConnections bounds the pairs of groups in one explanation.
const maxConnections = 256

// Explain judges a connection. from is a job, JOB.GROUP or service, optionally with NAMESPACE/ before it, or else an
// allocation's ID or an address. to is the same, followed by ":PORT" or ":PORT/PROTOCOL".
func (v *View) Explain(namespace, from, to string) (*policy.Explanation, error) {
	to, port, err := splitPort(to)
	if err != nil {
		return nil, err
	}
	sources, err := v.resolve(namespace, from, policy.Outbound)
	if err != nil {
		return nil, err
	}
	targets, err := v.resolve(namespace, to, policy.Inbound)
	if err != nil {
		return nil, err
	}
	if declaring := seq.Select(targets, func(e *end) bool { return e.declares(port.First) }); len(declaring) > 0 {
		targets = declaring
	}
	if len(sources)*len(targets) > maxConnections {
		return nil, model.Errorf(model.CodeInvalid, "%q and %q make more than %d pairs of groups: write JOB.GROUP", from, to, maxConnections)
	}
	x := &explaining{View: v, out: &policy.Explanation{Allowed: true}}
	for _, source := range sources {
		for _, target := range targets {
			x.add(source, target, port)
		}
	}
	return x.out, nil
}

// splitPort separates a name from its port, which is TCP unless it says otherwise.
func splitPort(text string) (string, policy.Ports, error) {
	colon := strings.LastIndex(text, ":")
	ports, err := policy.ParsePorts(text[colon+1:])
	if colon < 1 || err != nil || ports[0].First != ports[0].Last {
		return "", policy.Ports{}, model.Errorf(model.CodeInvalid, "%q is not a name with one port: write it as db:5432 or dns:53/udp", text)
	}
	return text[:colon], ports[0], nil
}

// explaining is an explanation that is being put together.
type explaining struct {
	*View
	out *policy.Explanation
}

func (x *explaining) note(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(x.out.Notes, text) {
		x.out.Notes = append(x.out.Notes, text)
	}
}

func (x *explaining) add(from, to *end, asked policy.Ports) {
	port, _ := to.behind(asked.First)
	if port == 0 {
		x.note("%s listens on a dynamic port, which only rules without ports are sure to match: give the port a `to`", to.name)
	} else if port != asked.First {
		x.note("port %d of service %s leads to port %d of %s, which is the one that rules name", asked.First, to.service, port, to.name)
	}
	x.notePath(from, to, port)
	c := &policy.Connection{Protocol: asked.Protocol, Port: port}
	c.From = x.judge(from, to, policy.Outbound, c)
	c.To = x.judge(to, from, policy.Inbound, c)
	x.out.Connections = append(x.out.Connections, c)
	x.out.Allowed = x.out.Allowed && c.Allowed()
}

// notePath says what else decides whether a connection works.
func (x *explaining) notePath(from, to *end, port uint16) {
	isNode := func(n *model.Node) bool { return slices.Contains(n.Addresses(), to.name) }
	if to.self == nil && x.who.May(acl.Node, "", acl.Read) && seq.Any(x.snap.Nodes(state.Range{}), isNode) {
		x.note("%s is a node: at a published port or node port, the policies of the instance behind it decide, so name that and its own port", to.name)
	}
	for _, p := range to.ports() {
		if p.Value == int(port) && insidePort(p) != p.Value {
			x.note("%d is the published number of port %d of %s, which is the one that rules and other instances use", port, insidePort(p), to.name)
		}
	}
	if !x.snap.MeshConfig().InUse() && to.Instance != nil && !to.declares(port) {
		x.note("the cluster's network is off, so a port that %s does not declare works only within its node", to.name)
	}
	if from.alloc == nil || to.alloc == nil {
		return
	}
	a, b := x.snap.Node(from.alloc.NodeID), x.snap.Node(to.alloc.NodeID)
	if slices.Contains(mesh.Unreached(a), to.alloc.NodeID) || slices.Contains(mesh.Unreached(b), from.alloc.NodeID) {
		x.note("the tunnel between the nodes of %s and %s does not answer, so no connection works: see steppe network status", from.name, to.name)
	}
}

// judge asks the policies of one end.
func (x *explaining) judge(own, other *end, d policy.Direction, c *policy.Connection) policy.Verdict {
	out := policy.Verdict{Namespace: own.namespace, Name: own.name, Allowed: true}
	if out.Open = x.whyOpen(own, other, d); out.Open != "" {
		return out
	}
	policies, rules := x.restrictions(own.Instance, d)
	x.noteLimits(own, other, d, rules)
	for _, r := range rules {
		if r.Allows(other.End, c.Protocol, c.Port) {
			out.Policies = []string{r.Policy.Name}
			out.Rule = r.Source
			return out
		}
	}
	out.Allowed = false
	out.Policies = seq.Map(policies, func(p *policy.Policy) string { return p.Name })
	out.Rule = lift(own, other, c)
	return out
}

// whyOpen says why no rule of an end is asked, or returns "".
func (v *View) whyOpen(own, other *end, d policy.Direction) string {
	switch {
	case own.self == nil:
		return "it is not an instance"
	case own.Instance == nil:
		return own.outside
	case own.self.AllocID != "" && other.self != nil && own.self.AllocID == other.self.AllocID:
		return "both ends are one allocation"
	}
	if policies, _ := v.restrictions(own.Instance, d); len(policies) == 0 {
		return fmt.Sprintf("no policy restricts its %s connections", d)
	}
	if own.self.AllocID != "" {
		return v.tooOld(own.self.NodeID)
	}
	return ""
}

// noteLimits says for which instances of a restricted end the verdict may not hold.
func (x *explaining) noteLimits(own, other *end, d policy.Direction, rules []*policy.Rule) {
	if own.outside != "" {
		x.note("%s is guarded only in part: %s", own.name, own.outside)
	}
	for a := range x.snap.AllocsByJob(own.namespace, own.job.ID) {
		if why := x.tooOld(a.NodeID); why != "" && a.TaskGroup == own.group.Name && !a.ClientTerminal() {
			x.note("some instances of %s are not guarded: %s", own.name, why)
			break
		}
	}
	if own.group == other.group {
		x.note("this is about two instances of %s: one always reaches itself", own.group.Name)
	}
	if other.outside != "" {
		x.note("only a cidr matches %s: %s", other.name, other.outside)
	}
	if other.Instance == nil && d == policy.Inbound {
		x.note("the ingress at the ports of its routes, and root's programs on the instance's own machine, are always allowed")
	}
	network := x.network()
	splits := func(p netip.Prefix) bool { return p.Overlaps(network) && p.Bits() > network.Bits() }
	byAddress := func(r *policy.Rule) bool { return splits(r.Range) || slices.ContainsFunc(r.Except, splits) }
	if other.Instance != nil && other.self.AllocID == "" && slices.ContainsFunc(rules, byAddress) {
		x.note("a cidr covers only a part of the cluster's network, and this answer assumes %s for %s: name an allocation to be sure", other.Address, other.name)
	}
}

// lift returns a rule for one end that allows the connection, or nil if the other end has no known address.
func lift(own, other *end, c *policy.Connection) *model.NetworkRule {
	r := &model.NetworkRule{}
	if c.Port != 0 {
		r.Ports = []string{fmt.Sprintf("%d/%s", c.Port, c.Protocol)}
	}
	switch {
	case other.Instance != nil:
		r.Job = cmp.Or(other.job.ParentID, other.job.ID)
		if len(other.job.TaskGroups) > 1 {
			r.Group = other.group.Name
		}
		if other.namespace != own.namespace {
			r.Namespace = other.namespace
		}
	case other.Address.IsValid():
		r.CIDR = netip.PrefixFrom(other.Address, other.Address.BitLen()).String()
	default:
		return nil
	}
	return r
}
