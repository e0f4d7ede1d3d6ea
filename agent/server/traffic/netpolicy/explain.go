package netpolicy

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/reach"
	"github.com/steppe-project/steppe/model/verdict"
)

// maxConnections bounds the pairs of groups in one explanation.
const maxConnections = 256

// Explain says whether network policies allow a connection, and why. from is a job, JOB.GROUP or service, optionally prefixed
// with NAMESPACE/, or else an allocation's ID or an address. to has the same form, followed by ":PORT" or ":PORT/PROTOCOL".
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
	var behind []entrance
	if at := targets[0]; at.self == nil && at.node != nil {
		if behind, err = v.entrances(at, port.First); err != nil {
			return nil, err
		}
	}
	if len(sources)*max(len(targets), len(behind)) > maxConnections {
		return nil, model.Errorf(model.CodeInvalid, "%q and %q make more than %d pairs of groups: write JOB.GROUP", from, to, maxConnections)
	}
	x := &explaining{View: v, out: &policy.Explanation{Allowed: true}}
	for _, source := range sources {
		for _, target := range behind {
			x.addThrough(source, targets[0], target, port)
		}
		if len(behind) > 0 {
			continue
		}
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

// explaining holds the working state while an explanation is built.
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
	if !x.snap.MeshConfig().InUse() && to.Instance != nil && !to.declares(asked.First) {
		x.note("the cluster's network is off, so a port that %s does not declare works only within its node", to.name)
	}
	x.noteTunnels(from, to)
	x.noteName(from, to)
	c := &policy.Connection{Protocol: asked.Protocol, Port: port}
	c.From = x.judge(from, to, policy.Outbound, c)
	c.To = x.judge(to, from, policy.Inbound, c)
	x.judgeMetadata(from, to, c)
	if !c.Allowed() {
		c.Link = adviseLink(from, to, asked.First)
	}
	if inside := to.published(port); inside != 0 {
		x.note("%d is the published number of port %d of %s, which is the one that rules and other instances use", port, inside, to.name)
		for _, v := range []policy.Verdict{c.From, c.To} {
			if !v.Allowed && v.Rule != nil {
				v.Rule.Ports = []string{fmt.Sprintf("%d/%s", inside, c.Protocol)}
			}
		}
	}
	x.keep(c)
}

// adviseLink says how a link would allow a connection to one of the ports of a service, or returns "".
func adviseLink(from, to *end, port uint16) string {
	if from.Instance == nil || to.Instance == nil || from.job == nil || to.job == nil {
		return ""
	}
	service := to.serviceAt(port)
	isOwnNamespace := from.namespace == to.namespace
	switch {
	case service == "", verdict.IsDatabase(to.job) && !isOwnNamespace:
		return ""
	case isOwnNamespace:
		return fmt.Sprintf("write uses %q {} in the group %s, or run: steppe set %s -uses %s",
			service, from.group.Name, hint.InNamespace(from.namespace, from.job.ID), service)
	}
	var steps []string
	if offer := to.group.Offer(service); offer == nil || !slices.Contains(offer.Namespaces, from.namespace) {
		steps = append(steps, fmt.Sprintf("offer %q { namespaces = [%q] } in %s", service, from.namespace, to.name))
	}
	if use := from.group.Use(service); use == nil || use.Namespace != to.namespace {
		steps = append(steps, fmt.Sprintf("uses %q { namespace = %q } in %s", service, to.namespace, from.name))
	}
	if len(steps) == 0 { // its instances are of an earlier version
		return ""
	}
	return "write " + strings.Join(steps, ", and ")
}

// serviceAt returns the name of the end's service that leads to a port, or "".
func (e *end) serviceAt(port uint16) string {
	if _, isVirtual := e.behind(port); isVirtual {
		return e.service
	}
	for t, s := range e.group.EachService {
		name, final := e.job.ServiceName(e.group, t, s)
		isAsked := e.service == "" || strings.EqualFold(name, e.service)
		if final && isAsked && (s.PortLabel == "" || e.fixedPort(s.PortLabel) == int(port)) {
			return name
		}
	}
	return ""
}

// noteName says by which name a service must be called, if its bare name does not do.
func (x *explaining) noteName(from, to *end) {
	if from.job == nil || to.service == "" || x.boundaries() == nil {
		return
	}
	networks := reach.NameNetworks(to.job)
	isShared := func(network string) bool { return slices.Contains(networks, network) }
	switch {
	case from.namespace != to.namespace:
		x.note("from another namespace, call it %s.%s.svc", to.service, to.namespace)
	case networks == nil || from.group.Use(to.service) != nil || slices.ContainsFunc(reach.Networks(from.job), isShared):
	case isShared(reach.Shared):
		x.note("a bare name resolves only within the networks of %s: call it %s.%s.svc", from.name, to.service, to.namespace)
	default:
		x.note("the bare name %s resolves only on its networks, which are %s", to.service, strings.Join(networks, ", "))
	}
}

// judgeMetadata refuses an instance's connection to a cloud's metadata service, unless its namespace may.
func (x *explaining) judgeMetadata(from, to *end, c *policy.Connection) {
	const dnsPort = 53
	b := x.boundaries()
	isKeptOut := from.Instance != nil && b != nil && !slices.Contains(b.Metadata, from.namespace)
	if !isKeptOut || c.Port == dnsPort || !x.isMetadata(from, to.Address) {
		return
	}
	c.From = policy.Verdict{Namespace: from.namespace, Name: from.name, Shut: fmt.Sprintf(
		"clouds hand out the machine's credentials there. An administrator opens that with: steppe namespace apply -cloud-metadata %s", from.namespace)}
}

// isMetadata reports whether an address is that of a metadata service on a caller's node, or on any node while the caller does not run.
func (x *explaining) isMetadata(from *end, address netip.Addr) bool {
	nodes := x.nodesOf(from)
	return model.IsMetadata(address) || seq.Any(x.snap.Nodes(state.Range{}), func(n *model.Node) bool {
		return (len(nodes) == 0 || nodes[n.ID]) && n.HasMetadataAt(address)
	})
}

func (x *explaining) keep(c *policy.Connection) {
	x.out.Connections = append(x.out.Connections, c)
	x.out.Allowed = x.out.Allowed && c.Allowed()
}

// judge evaluates the network policies of one end of the connection.
func (x *explaining) judge(own, other *end, d policy.Direction, c *policy.Connection) policy.Verdict {
	out := policy.Verdict{Namespace: own.namespace, Name: own.name, Allowed: true}
	if out.Open = x.whyOpen(own, other, d); out.Open != "" {
		return out
	}
	policies, rules := x.restrictions(own, d)
	x.noteLimits(own, other, d, rules)
	for _, r := range rules {
		if r.Machines && other.matches(r, d, c) {
			out.Open = "it admits the programs on the cluster's machines"
			return out
		}
		if other.matches(r, d, c) {
			out.Policies = []string{r.Policy.Name}
			out.Rule = r.Source
			return out
		}
	}
	out.Allowed = false
	out.Policies = seq.Map(policies, func(p *policy.Policy) string { return p.Name })
	out.Rule = lift(own, other, c)
	for _, r := range rules {
		if r.Machines {
			x.note("with a written policy, %s no longer admits the programs on the nodes, such as tasks on a machine's network. A cidr does", own.name)
		} else if isDefault := r.Policy.CreateIndex == 0 && !reach.IsOfLink(r); isDefault {
			out.Keep = append(out.Keep, r.Source)
		}
	}
	return out
}

// whyOpen explains why no policy rules are evaluated for an end, or returns "".
func (v *View) whyOpen(own, other *end, d policy.Direction) string {
	switch {
	case own.self == nil:
		return "it is not an instance"
	case own.Instance == nil:
		return own.outside
	case own.self.AllocID != "" && other.self != nil && own.self.AllocID == other.self.AllocID,
		own.group == other.group && own.self.AllocID == "" && own.job == other.job && own.single():
		return "both ends are one allocation"
	}
	if policies, _ := v.restrictions(own, d); len(policies) == 0 {
		return fmt.Sprintf("no policy restricts its %s connections", d)
	}
	return ""
}

// noteLimits adds notes about the instances for which the verdict may not hold, at an end of the connection that policies restrict.
func (x *explaining) noteLimits(own, other *end, d policy.Direction, rules []*policy.Rule) {
	if own.outside != "" {
		x.note("%s is guarded only in part: %s", own.name, own.outside)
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
		x.note("a cidr covers only a part of the cluster's network, and this answer assumes %s for %s: name an allocation to be sure",
			other.Address, other.name)
	}
}

// lift suggests a policy rule for one end of a connection that would allow it. It returns nil if the other end has no known address.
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
