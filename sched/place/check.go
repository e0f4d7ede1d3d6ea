package place

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sched/place/class"
	"github.com/steppe-project/steppe/sched/place/numa"
)

// kind is the outcome of a feasibility check. Higher values are closer to a placement.
type kind uint8

const (
	kindAbsent    kind = iota // no such node
	kindOutside               // the node is in another datacenter or pool
	kindUnready               // down, draining, ineligible
	kindFiltered              // a driver, constraint or network is missing
	kindExhausted             // feasible, but short of a resource
	kindFits
)

// Reasons for rejecting a node, other than the text of a constraint.
const (
	ReasonDrivers       = "missing drivers"
	ReasonDistinctHosts = model.OperatorDistinctHosts
	reasonAbsent        = "node no longer exists"
	missingNetwork      = "missing host network "
	ReasonNetwork       = "missing networks of groups"
	// ReasonNetworkFailed rejects new placements only. Allocations that run on the node stay.
	ReasonNetworkFailed = "the network of containers does not work"
	// ReasonDiskFull and ReasonMemoryShort also reject new placements only.
	ReasonDiskFull    = "the disk is full"
	ReasonMemoryShort = "the node is short of memory"
	ReasonNoIPv4      = "no IPv4 address to publish ports at"
	// ReasonHeld rejects new placements on the nodes of Settings.HeldClasses.
	ReasonHeld = "free room is held for a larger job of another namespace"
	// missingNamed is the prefix of a reason that names a network mode. It rejects only new placements, so that a mistake in a
	// CNI conflist does not stop running allocations.
	missingNamed = "missing network "
	// untolerated is the prefix of a reason that names a taint. It rejects only new placements: evictions are the leader's task.
	untolerated = "untolerated taint "
)

// verdict is the outcome of a check, with an index into Checker.reasons.
type verdict struct {
	kind   kind
	reason int32
}

// Checker decides whether nodes meet one group's requirements (an Ask). It is used by the scheduler, the plan verifier and the
// search for suggested fixes. Results that depend only on shared attributes are cached by computed node class.
type Checker struct {
	board     *Board
	ask       *Ask
	need      need
	classes   class.Table[classOutcome]
	lastClass *classOutcome
	perNode   bool     // results cannot be cached by class: each node must be checked
	reasons   []reason // entry 0 means no reason
	numbers   map[string]int32
	recent    [kindFits + 1]int32 // the last reason used for each kind, which is usually the next one too
	scanned   stamp               // revision of the placement state when all nodes were last checked
	values    []map[string]int    // for each distinct_property, the number of instances by value
	pods      []*podRule
}

// classOutcome caches the results that apply to all nodes of a computed class, and counts the outcomes of its nodes
// in the last scan.
type classOutcome struct {
	name          class.Name
	verdict       verdict
	example       *model.Node // any node of the class
	inPool        bool
	lane          int32   // 1 + index of these nodes' spread bucket (see rank.Lanes); 0 if unknown
	affinityScore float64 // only valid if no affinity refers to a unique attribute
	nodes         [kindFits + 1]int32
}

// reason is a cause for rejecting nodes, with the number of nodes it rejected in the last scan.
type reason struct {
	text  string
	kind  kind
	nodes int
}

// Checker returns a feasibility checker for a group's requirements. It stays up to date as instances are placed and freed.
func (b *Board) Checker(a *Ask) *Checker {
	k := b.checker(a)
	if len(a.distinct) > 0 {
		b.watch = append(b.watch, k)
	}
	return k
}

// checker returns a Checker that is valid only until the next instance is placed or freed.
func (b *Board) checker(a *Ask) *Checker {
	k := &Checker{
		board: b, ask: b.indexed(a), need: b.need(a), perNode: a.escaped || a.LimitsPeers(),
		reasons: make([]reason, 1), numbers: make(map[string]int32), values: make([]map[string]int, len(a.distinct)),
	}
	k.pods = b.podRules(a)
	k.perNode = k.perNode || len(k.pods) > 0
	for i, d := range a.distinct {
		k.values[i] = make(map[string]int)
		rows := b.groups[a.Group.Name]
		if d.job {
			rows = b.job
		}
		for row, n := range rows {
			k.countValue(i, row, int(n))
		}
	}
	return k
}

// countInstance updates the distinct_property counts when an instance is added to or removed from a node.
func (k *Checker) countInstance(row int32, group string, sign int32) {
	for i, d := range k.ask.distinct {
		if d.job || group == k.ask.Group.Name {
			k.countValue(i, row, int(sign))
		}
	}
}

func (k *Checker) countValue(i int, row int32, n int) {
	if v, ok := k.valueOf(i, row); ok {
		k.values[i][v] += n
	}
}

// valueOf returns a node's value for the i-th distinct_property constraint.
func (k *Checker) valueOf(i int, row int32) (string, bool) {
	c, at := k.board.fleet.at(row)
	if c.info[at] == nil {
		return "", false
	}
	return k.ask.distinct[i].value.resolve(c.info[at].node, k.ask.Job.Region)
}

// reject returns a verdict with the given reason, which it registers if it is new.
func (k *Checker) reject(kind kind, text string) verdict {
	if n := k.recent[kind]; k.reasons[n].text == text {
		return verdict{kind, n}
	}
	n, ok := k.numbers[text]
	if !ok {
		n = int32(len(k.reasons))
		k.reasons = append(k.reasons, reason{text: text, kind: kind})
		k.numbers[text] = n
	}
	k.recent[kind] = n
	return verdict{kind, n}
}

// checkRow runs the full feasibility check on the node with the given row index.
func (k *Checker) checkRow(row int32) verdict {
	c, i := k.board.fleet.at(row)
	return k.check(c, i, row)
}

func (k *Checker) check(c *chunk, i int, row int32) verdict {
	if c.info[i] == nil {
		return verdict{kind: kindAbsent}
	}
	v := k.class(c, i).verdict
	switch {
	case v.kind == kindOutside:
		return v
	case c.unready[i] != "":
		return k.reject(kindUnready, c.unready[i])
	case v.kind == kindFiltered:
		return v
	}
	if k.perNode {
		if reason := cmp.Or(k.checkNode(row, c.info[i].node), k.checkPods(c.info[i].node)); reason != "" {
			return k.reject(kindFiltered, reason)
		}
		if lack := k.board.lacksVolume(k.ask, c.info[i].node); lack != "" {
			return k.reject(kindFiltered, lack)
		}
	}
	if lack := c.fit(i, &k.need); lack != "" {
		return k.reject(kindExhausted, lack)
	}
	return verdict{kind: kindFits}
}

// scan checks all nodes, counts the outcomes, and calls fits for each node on which an instance fits.
func (k *Checker) scan(fits func(row int32)) {
	for _, o := range k.classes.All {
		o.nodes = [kindFits + 1]int32{}
	}
	for i := range k.reasons {
		k.reasons[i].nodes = 0
	}
	f := k.board.fleet
	k.scanned = k.board.stamp()
	for row := range int32(f.rows()) {
		c, i := f.at(row)
		v := k.check(c, i, row)
		if v.kind == kindAbsent {
			continue
		}
		k.lastClass.nodes[v.kind]++
		k.reasons[v.reason].nodes++
		if v.kind == kindFits && fits != nil {
			fits(row)
		}
	}
}

// class returns the cached results for a node's computed class, and computes them on first use.
func (k *Checker) class(c *chunk, i int) *classOutcome {
	o := k.classes.Get(c.class[i])
	if o == nil {
		n := c.info[i].node
		o = &classOutcome{name: c.class[i], verdict: k.checkClass(c.info[i]), example: n, inPool: k.ask.inPool(n.NodePool)}
		if k.ask.hasAffinities && !k.ask.affinityEscaped {
			o.affinityScore = k.ask.affinityScore(n)
		}
		k.classes.Put(o.name, o)
	}
	k.lastClass = o
	return o
}

func (k *Checker) checkClass(info *nodeInfo) verdict {
	n := info.node
	if !k.ask.inPool(n.NodePool) {
		return k.reject(kindOutside, "node pool "+strconv.Quote(n.NodePool)+" is not "+strconv.Quote(k.ask.Pool))
	}
	if !k.ask.inDC(n.Datacenter) {
		return k.reject(kindOutside, "datacenter "+strconv.Quote(n.Datacenter)+" is not among the job's")
	}
	for _, d := range k.ask.Drivers {
		if !hasDriver(n, d) {
			return k.reject(kindFiltered, ReasonDrivers)
		}
	}
	failed := n.Attributes[model.AttrNetworkFailed] != ""
	if k.ask.isolated && !failed && n.Attributes[model.AttrNetwork] == "" {
		return k.reject(kindFiltered, ReasonNetwork)
	}
	for _, r := range k.ask.rules {
		if !r.escaped() && !r.met(n, k.ask.Job.Region) {
			return k.reject(kindFiltered, r.text)
		}
	}
	if len(k.ask.Devices) > 0 {
		if lack := k.ask.lacksDevice(n, false); lack != "" {
			return k.reject(kindFiltered, lack)
		}
	}
	for i := range k.ask.Ports {
		p := &k.ask.Ports[i]
		if name := networkOf(p); len(info.networks[name]) == 0 {
			return k.reject(kindFiltered, missingNetwork+strconv.Quote(name)+" for port "+strconv.Quote(p.Label))
		}
		if without := n.Attributes[model.AttrWithoutIPv4]; k.ask.bridged && without != "" && slices.Contains(strings.Split(without, ","), networkOf(p)) {
			return k.reject(kindFiltered, ReasonNoIPv4)
		}
	}
	if failed && k.ask.bridged { // network and disk come last, because CheckNode may ignore them
		return k.reject(kindFiltered, ReasonNetworkFailed)
	}
	if mode := k.ask.named; mode != "" && n.Attributes[model.AttrNetworkMode+mode] == "" {
		return k.reject(kindFiltered, missingNamed+strconv.Quote(mode))
	}
	for _, taint := range n.Taints() {
		if k.ask.Group.Toleration(taint) == nil {
			return k.reject(kindFiltered, untolerated+taint.String())
		}
	}
	if k.lacksUserNamespaces(n) {
		return k.reject(kindFiltered, ReasonNoUserNamespaces)
	}
	if n.Attributes[model.AttrDiskFull] != "" {
		return k.reject(kindFiltered, ReasonDiskFull)
	}
	if n.Attributes[model.AttrMemoryShort] != "" {
		return k.reject(kindFiltered, ReasonMemoryShort)
	}
	if k.board.set.HeldClasses[n.ComputedClass] {
		return k.reject(kindFiltered, ReasonHeld)
	}
	return verdict{kind: kindFits}
}

// lacksDevice describes a requested device that a node does not have, or returns "". If unique is set it only
// checks the requests that refer to unique attributes, and otherwise only the rest.
func (a *Ask) lacksDevice(n *model.Node, unique bool) string {
	var devices []*model.NodeDeviceResource
	if n.NodeResources != nil {
		devices = n.NodeResources.Devices
	}
	for i := range a.Devices {
		if a.Devices[i].Unique != unique {
			continue
		}
		if lack := a.Devices[i].Lacks(devices); lack != "" {
			return lack
		}
	}
	return ""
}

// checkNode runs the checks that cannot be cached by class: unique attributes, distinct_hosts and
// distinct_property. It returns the reason for rejecting the node, or "".
func (k *Checker) checkNode(row int32, n *model.Node) string {
	if k.ask.escaped {
		for _, r := range k.ask.rules {
			if r.escaped() && !r.met(n, k.ask.Job.Region) {
				return r.text
			}
		}
		if lack := k.ask.lacksDevice(n, true); lack != "" {
			return lack
		}
	}
	if k.ask.jobHosts && k.board.job[row] > 0 || k.ask.hosts && k.board.groups[k.ask.Group.Name][row] > 0 {
		return ReasonDistinctHosts
	}
	for i, d := range k.ask.distinct {
		v, ok := d.value.resolve(n, k.ask.Job.Region)
		if !ok || k.values[i][v] >= d.limit {
			return d.text
		}
	}
	return ""
}

// CheckNode returns why the group may not run on a node, or "" if it may. It checks pool, datacenter, drivers, constraints,
// networks, and distinct hosts and properties, but not free resources. If ready is set, the node must also accept new work.
func (k *Checker) CheckNode(nodeID string, ready bool) string {
	row, ok := k.board.fleet.row(nodeID)
	if !ok {
		return reasonAbsent
	}
	c, i := k.board.fleet.at(row)
	if c.info[i] == nil {
		return reasonAbsent
	}
	if ready && c.unready[i] != "" {
		return c.unready[i]
	}
	v := k.class(c, i).verdict
	if why := k.reasons[v.reason].text; v.kind != kindFits && (ready || !sparesRunning(why)) {
		return why
	}
	if why := k.checkPods(c.info[i].node); ready && why != "" {
		return why
	}
	return k.checkNode(row, c.info[i].node)
}

// sparesRunning reports whether a reason rejects new placements only.
func sparesRunning(why string) bool {
	return why == ReasonNetworkFailed || isShortage(why) || why == ReasonNoUserNamespaces ||
		why == ReasonHeld || strings.HasPrefix(why, missingNamed) || strings.HasPrefix(why, untolerated)
}

// isShortage reports whether a reason is one that Node.Shortage explains.
func isShortage(why string) bool { return why == ReasonDiskFull || why == ReasonMemoryShort }

// CheckGrant checks that resources which were already assigned (grant) are still free on a node. It returns the
// name of the resource that is lacking, or "" if they fit. d must be the grant's Demand. It also checks that the
// granted cores satisfy the group's NUMA policy. byReservation is as for Selector.PreferByReservation.
func (k *Checker) CheckGrant(nodeID string, grant *model.AllocatedResources, d *Demand, byReservation bool) string {
	row, ok := k.board.fleet.row(nodeID)
	if !ok {
		return reasonAbsent
	}
	c, i := k.board.fleet.at(row)
	if c.info[i] == nil {
		return reasonAbsent
	}
	n := d.need()
	n.byReservation = byReservation || k.need.byReservation
	if lack := c.fit(i, &n); lack != "" || numa.Satisfied(c.info[i].numaNodes, k.ask.numaAsks, grant) {
		return lack
	}
	return DimMemoryNode
}

// hasDriver reports whether a driver is detected and healthy on a node. For nodes that do not report per-driver
// status, it falls back to the driver's attribute.
func hasDriver(n *model.Node, name string) bool {
	if d := n.Drivers[name]; d != nil {
		return d.Detected && d.Healthy
	}
	ok, err := strconv.ParseBool(n.Attributes["driver."+name])
	return ok && err == nil
}

func unreadyText(n *model.Node) string {
	switch {
	case n.Status == model.NodeStatusDown:
		return "node is " + model.NodeStatusDown // a constant avoids allocating a string for each of many down nodes
	case n.Status != model.NodeStatusReady:
		return "node is " + n.Status
	case n.DrainStrategy != nil:
		return "node is draining"
	}
	return "node is not eligible"
}
