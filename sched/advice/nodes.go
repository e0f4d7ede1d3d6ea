package advice

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/insight"
	"github.com/steppe-project/steppe/sched/explain"
	"github.com/steppe-project/steppe/sched/place"
)

// maxKinds limits how many kinds of existing nodes are tested as models for new ones.
const maxKinds = 4

// nodes finds how many nodes would have to be added. It tries copies of existing nodes first, and then nodes
// tailored to the group.
func (s *search) nodes() {
	if s.ask.HasVolumes() {
		tied := s.board().VolumeRemedies(s.ask)
		for _, text := range tied {
			s.list = append(s.list, found{explain.CostNewNode, &insight.Remedy{Text: text}})
		}
		if len(tied) > 0 {
			return // adding nodes cannot help, since they would lack the volume
		}
	}
	if s.system() {
		if s.state.Fleet().Len() > 0 && len(s.list) > 0 {
			return // adding nodes does not help a system job fit on the full ones
		}
	} else {
		var best []found
		for _, n := range s.kinds() {
			step := func(k int) *insight.Step {
				return &insight.Step{Do: insight.DoAdd, Group: s.group.Name, To: int64(k), Nodes: []string{n.ID}, Names: []string{n.Name}, Size: sizeOf(n)}
			}
			if k := least(s.lacking(), func(k int) bool { return s.try(step(k)) }); k > 0 {
				best = append(best, found{explain.CostAdd + 0.02*float64(k), insight.NewRemedy(true, step(k))})
			}
		}
		slices.SortStableFunc(best, func(a, b found) int { return cmp.Compare(a.cost, b.cost) })
		s.list = append(s.list, best[:min(len(best), 2)]...)
		if len(best) > 0 {
			return
		}
	}
	s.addTailoredNodes()
}

// kinds returns nodes that an instance would fit on if they were empty and ready, the smallest first. Of nodes
// with the same size, class, pool and datacenter, only one is returned.
func (s *search) kinds() []*model.Node {
	var out []*model.Node
	seen := make(map[string]bool)
	for _, n := range s.state.AllNodes() {
		z := sizeOf(n)
		key := fmt.Sprint(z.Datacenter, "/", z.Pool, "/", z.Class, "/", z.CPU, "/", z.Memory, "/", z.Disk, "/", n.ComputedClass)
		if seen[key] {
			continue
		}
		seen[key] = true
		alone := place.NewFleet()
		alone.UpsertNode(clone(n, n.ID))
		if k, _ := place.NewBoard(alone, place.Settings{}).CountFits(s.ask); k > 0 {
			out = append(out, n)
		}
	}
	slices.SortStableFunc(out, func(a, b *model.Node) int {
		x, y := sizeOf(a), sizeOf(b)
		return cmp.Or(cmp.Compare(x.Memory, y.Memory), cmp.Compare(x.CPU, y.CPU), strings.Compare(a.ID, b.ID))
	})
	if len(out) > maxKinds { // keep the smallest kinds, plus the largest, which needs the fewest nodes
		out = append(out[:maxKinds-1:maxKinds-1], out[len(out)-1])
	}
	return out
}

func sizeOf(n *model.Node) *insight.Size {
	z := &insight.Size{Datacenter: n.Datacenter, Pool: n.NodePool, Class: n.NodeClass}
	if r := n.NodeResources; r != nil {
		z.CPU = r.Cpu.CpuShares
		z.Memory = r.Memory.MemoryMB
		z.Disk = r.Disk.DiskMB
		z.Cores = len(r.Cpu.ReservableCpuCores)
	}
	return z
}

// coreMHz is the core speed of hypothetical nodes.
const coreMHz = 1000

// addTailoredNodes suggests, as a last resort, adding nodes built to the group's requirements: one node for all missing
// instances if they may share it, and otherwise one each. If needed, the nodes also get room for the job's other groups, which
// may be placed there first. If no other fix was found, it is suggested even when a dry run with those nodes fails.
func (s *search) addTailoredNodes() {
	own, all := s.ask.Needs(), s.needs()
	for _, try := range []struct {
		nodes int
		size  place.Amounts
	}{
		{1, times(own, s.missing)}, {s.missing, own}, {1, times(all, s.missing)}, {s.missing, all}, {s.lacking(), all},
	} {
		if step := s.tailored(try.nodes, try.size); s.try(step) {
			s.add(explain.CostNewNode, step)
			return
		}
	}
	if len(s.list) > 0 {
		return
	}
	// Perhaps no node can meet the constraints because they contradict each other. Try dropping each.
	for _, r := range rules(s.job, s.group) {
		step := s.tailored(s.missing, all)
		step.Size.Rules = slices.DeleteFunc(step.Size.Rules, func(text string) bool { return text == r.step.What })
		if s.try(r.step, step) {
			s.add(explain.CostNewNode, r.step, step)
			return
		}
	}
	s.list = append(s.list, found{explain.CostNewNode, insight.NewRemedy(false, s.tailored(s.missing, all))})
}

// needs returns the total resources for one instance of every group.
func (s *search) needs() place.Amounts {
	var all place.Amounts
	for _, g := range s.job.TaskGroups {
		n := s.askOf(g).Needs()
		all.CPU = all.CPU + n.CPU
		all.Memory = all.Memory + n.Memory
		all.Disk = all.Disk + n.Disk
		all.Cores = all.Cores + n.Cores
	}
	return all
}

// lacking returns how many instances of all groups cannot be placed.
func (s *search) lacking() int {
	n := 0
	for group := range s.plan.Eval.FailedTGAllocs {
		n += s.decision.missing(group)
	}
	return n
}

func times(a place.Amounts, n int) place.Amounts {
	return place.Amounts{CPU: a.CPU * int64(n), Memory: a.Memory * int64(n), Disk: a.Disk * int64(n), Cores: a.Cores * n}
}

// tailored returns a step that adds nodes of the given size which meet the job's requirements.
func (s *search) tailored(nodes int, room place.Amounts) *insight.Step {
	z := &insight.Size{
		CPU: room.CPU + int64(room.Cores)*coreMHz, Memory: max(1, room.Memory), Disk: room.Disk, Cores: room.Cores,
		Datacenter: "dc1", Pool: s.ask.Pool,
	}
	if z.Pool == model.AllNodePool {
		z.Pool = model.DefaultNodePool
	}
	if len(s.ask.DCs) > 0 {
		z.Datacenter = cmp.Or(strings.NewReplacer("*", "", "?", "1").Replace(s.ask.DCs[0]), "dc1")
	}
	seen := make(map[string]bool)
	for _, g := range s.job.TaskGroups {
		if g != s.group && !s.system() {
			continue
		}
		ask := s.askOf(g)
		z.Drivers = append(z.Drivers, ask.Drivers...)
		z.Rules = append(z.Rules, ask.Permissions(nil)...)
		for _, d := range ask.Devices {
			_, words := d.Hypothetical("", 0)
			z.Devices = append(z.Devices, words)
		}
		for _, r := range rules(s.job, g) {
			switch {
			case seen[r.step.What] || r.c.Operand == model.OperatorDistinctHosts:
			case r.c.Operand == model.OperatorDistinctProperty:
				z.Apart = append(z.Apart, r.c.LTarget)
			default:
				z.Rules = append(z.Rules, r.step.What)
			}
			seen[r.step.What] = true
		}
	}
	slices.Sort(z.Drivers)
	z.Drivers = slices.Compact(z.Drivers)
	slices.Sort(z.Devices)
	z.Devices = slices.Compact(z.Devices)
	return &insight.Step{Do: insight.DoAdd, Group: s.group.Name, To: int64(nodes), Size: z}
}

// hypotheticalNode builds a node of the given size that meets a group's constraints, as far as they name concrete
// values.
func hypotheticalNode(job *model.Job, g *model.TaskGroup, z *insight.Size) *model.Node {
	n := &model.Node{
		Datacenter: z.Datacenter, NodePool: z.Pool, NodeClass: z.Class, Meta: map[string]string{},
		Attributes: model.ReleaseAttributes(),
		Drivers:    map[string]*model.DriverInfo{},
		NodeResources: &model.NodeResources{
			Cpu:    model.NodeCpuResources{CpuShares: z.CPU, TotalCpuCores: uint16(max(1, z.Cores)), CoreMHz: coreMHz},
			Memory: model.NodeMemoryResources{MemoryMB: z.Memory}, Disk: model.NodeDiskResources{DiskMB: z.Disk},
		},
	}
	n.Attributes[model.AttrNetwork] = "1"
	for i := range z.Cores {
		n.NodeResources.Cpu.ReservableCpuCores = append(n.NodeResources.Cpu.ReservableCpuCores, uint16(i))
	}
	for _, d := range z.Drivers {
		n.Drivers[d] = &model.DriverInfo{Detected: true, Healthy: true}
	}
	for _, other := range job.TaskGroups {
		addDevices(n, job, other)
		if mode := other.NamedNetwork(); mode != "" {
			n.Attributes[model.AttrNetworkMode+mode] = "1"
		}
	}
	addresses := map[string]bool{place.DefaultHostNetwork: true}
	for _, p := range g.Ports() {
		if p.HostNetwork != "" {
			addresses[p.HostNetwork] = true
		}
	}
	net := &model.NodeNetworkResource{Mode: "host", Device: "eth0"}
	for i, alias := range sorted(addresses) {
		net.Addresses = append(net.Addresses, model.NodeNetworkAddress{Family: "ipv4", Alias: alias, Address: fmt.Sprintf("192.0.2.%d", i+1)})
	}
	n.NodeResources.NodeNetworks = []*model.NodeNetworkResource{net}
	for _, other := range job.TaskGroups {
		for _, r := range rules(job, other) {
			if other == g || slices.Contains(z.Rules, r.step.What) {
				satisfy(n, r.c)
			}
		}
	}
	return n
}

// maxSupplied limits the devices of one kind on a hypothetical node.
const maxSupplied = 256

// addDevices gives a node the devices that all instances of a group request, as far as their constraints name
// concrete values.
func addDevices(n *model.Node, job *model.Job, g *model.TaskGroup) {
	for _, d := range place.NewAsk(job, g).Devices {
		made, _ := d.Hypothetical(g.Name+"-"+d.Task+"-", min(d.Count*g.Count, maxSupplied))
		n.NodeResources.Devices = append(n.NodeResources.Devices, made)
	}
}

// satisfy modifies a node to meet a constraint, if the constraint implies a concrete value.
func satisfy(n *model.Node, c *model.Constraint) {
	value := strings.TrimSpace(c.RTarget)
	switch c.Operand {
	case model.OperatorAnyOf:
		for _, part := range model.Alternatives(c.RTarget)[0] {
			satisfy(n, part)
		}
		return
	case model.OperatorIsSet:
		value = "1"
	case model.OperatorVersion, model.OperatorSemver:
		value, _, _ = strings.Cut(value, ",")
		value = strings.TrimLeft(value, "<>=!~ ")
	case model.OperatorDistinctHosts, model.OperatorDistinctProperty, model.OperatorIsNotSet, "!=", "not", "<", ">", model.OperatorRegexp:
		return
	}
	setTarget(n, c.LTarget, value)
}

// setTarget sets the node attribute, meta key or class that a constraint's target refers to.
func setTarget(n *model.Node, target, value string) {
	n.Attributes, n.Meta = maps.Clone(n.Attributes), maps.Clone(n.Meta)
	name := strings.TrimSuffix(strings.TrimPrefix(target, "${"), "}")
	if key, ok := strings.CutPrefix(name, "attr."); ok {
		n.Attributes[key] = value
	} else if key, ok := strings.CutPrefix(name, "meta."); ok {
		n.Meta[key] = value
	} else if name == "node.class" {
		n.NodeClass = value
	}
}
