package place

import (
	"cmp"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/claims"
	"github.com/steppe-project/steppe/sched/place/device"
	"github.com/steppe-project/steppe/sched/place/numa"
	"github.com/steppe-project/steppe/sched/place/rank"
)

// Ask holds the requirements of one instance of a group, compiled once and reused for all of its instances. It is
// immutable; the With methods return modified copies.
type Ask struct {
	Job   *model.Job
	Group *model.TaskGroup

	CPU             int64      // MHz, not counting reserved cores
	Memory          int64      // MB
	Disk            int64      // MB
	Cores           int        // number of cores to reserve
	numaAsks        []numa.Ask // per task; only set if a task has a NUMA policy
	Devices         []device.Ask
	Ports           []PortAsk
	isolated        bool     // the group has a network of its own
	bridged         bool     // the group or one of its containers is put on the node's bridge
	named           string   // "cni/NAME" or "plugin/NAME" if the group uses such a network
	Drivers         []string // sorted, without duplicates
	Pool            string
	DCs             []string // glob patterns; empty means all
	rules           []*predicate
	escaped         bool // a constraint reads a per-node attribute, so results cannot be cached by node class
	jobHosts        bool // no two instances of the job on a node
	hosts           bool // no two instances of the group on a node
	distinct        []*distinct
	affinities      []compiledAffinity
	hasAffinities   bool // the group or its devices have affinities
	affinityEscaped bool // an affinity reads a per-node attribute, so it cannot be cached by class
	spreads         []*rank.Block
	spreadBy        []operand // the attribute of each spread block
	spreadEscaped   bool      // a spread reads a per-node attribute, so it cannot be cached by class
	mean            rank.Mean // the weight that affinities and spreads add to the mean score
	volumes         claims.Instance
	ignoresPods     bool
	measured        int64 // the part of Memory that its instances use beyond their reservation
	unsized         bool  // it may use much more memory than it asks for, so it goes where most is free
}

// PortAsk is a port requested by a group or task. Value 0 requests a dynamic port.
type PortAsk = model.GroupPort

// distinct is a compiled distinct_property constraint: at most limit instances may run on nodes that share a value.
type distinct struct {
	text  string
	value operand
	limit int
	job   bool // counts all groups of the job
}

// NewAsk compiles the requirements of a job's group.
func NewAsk(job *model.Job, group *model.TaskGroup) *Ask {
	a := &Ask{Job: job, Group: group, Pool: job.NodePool, DCs: job.Datacenters, unsized: group.HasUnsizedTask()}
	a.Pool = cmp.Or(a.Pool, model.DefaultNodePool)
	a.addConstraints(job.Constraints, true)
	a.addConstraints(group.Constraints, false)
	a.addAffinities(job.Affinities)
	a.addAffinities(group.Affinities)
	a.addSpreads(job.Spreads, group.Spreads)
	a.Disk = diskOf(group)
	for _, t := range group.Tasks {
		a.addConstraints(t.Constraints, false)
		a.addAffinities(t.Affinities)
		a.addPermissions(t)
		a.addRuntime(t)
		if t.Driver != "" {
			a.Drivers = append(a.Drivers, t.Driver)
		}
		if r := t.Resources; r != nil {
			a.Memory += int64(r.MemoryMB)
			a.Cores += r.Cores
			if r.Cores == 0 {
				a.CPU += int64(r.CPU)
			}
		}
	}
	a.numaAsks = numa.Asks(group)
	a.addDevices()
	a.volumes = claims.Of(job, group)
	a.volumes.Index, a.escaped = anyIndex, a.escaped || a.HasVolumes()
	if a.hasAffinities {
		a.mean++
	}
	if len(a.spreads) > 0 {
		a.mean += rank.SpreadFactor
	}
	slices.Sort(a.Drivers)
	a.Drivers = slices.Compact(a.Drivers)
	a.Ports = group.Ports()
	for i := range a.Ports {
		if !a.Ports[i].Static {
			a.Ports[i].Value = 0
		}
	}
	a.isolated = slices.ContainsFunc(group.Networks, (*model.NetworkResource).Isolated)
	a.bridged = group.UsesBridge()
	a.named = group.NamedNetwork()
	return a
}

func (a *Ask) addDevices() {
	a.hasAffinities = len(a.affinities)+len(a.Group.PodAffinities) > 0
	a.Devices = device.Asks(a.Group)
	for i := range a.Devices {
		d := &a.Devices[i]
		a.hasAffinities = a.hasAffinities || d.Prefers()
		a.escaped = a.escaped || d.Unique
		a.affinityEscaped = a.affinityEscaped || d.UniqueAffinity
	}
}

// diskOf returns the size of a group's allocation directory in MB.
func diskOf(g *model.TaskGroup) int64 {
	if g.EphemeralDisk == nil {
		return 0
	}
	return int64(g.EphemeralDisk.SizeMB)
}

func (a *Ask) addConstraints(list []*model.Constraint, job bool) {
	for _, c := range list {
		switch c.Operand {
		case model.OperatorDistinctHosts:
			if on, err := strconv.ParseBool(c.RTarget); err == nil && !on {
				continue
			}
			a.jobHosts = a.jobHosts || job
			a.hosts = a.hosts || !job
		case model.OperatorDistinctProperty:
			limit, err := strconv.Atoi(strings.TrimSpace(c.RTarget))
			if err != nil || limit < 1 {
				limit = 1
			}
			a.distinct = append(a.distinct, &distinct{
				text: model.OperatorDistinctProperty + ": " + c.LTarget, value: parseOperand(c.LTarget), limit: limit, job: job,
			})
		default:
			r := newPredicate(c)
			a.rules = append(a.rules, r)
			a.escaped = a.escaped || r.escaped()
		}
	}
}

// inDC reports whether the job may run in a datacenter. Patterns were validated when the job was submitted; a
// malformed one matches nothing.
func (a *Ask) inDC(dc string) bool {
	for _, glob := range a.DCs {
		if glob == "*" {
			return true
		}
		if ok, err := path.Match(glob, dc); ok && err == nil {
			return true
		}
	}
	return len(a.DCs) == 0
}

// inPool reports whether the job may run in a node pool.
func (a *Ask) inPool(pool string) bool {
	pool = cmp.Or(pool, model.DefaultNodePool)
	return a.Pool == model.AllNodePool || a.Pool == pool
}

// needsOwnGrant reports whether each instance needs its own AllocatedResources, because it is assigned specific
// ports, cores or devices.
func (a *Ask) needsOwnGrant() bool { return len(a.Ports) > 0 || a.Cores > 0 || len(a.Devices) > 0 }

// LimitsPeers reports whether the group has a distinct_hosts or distinct_property constraint, so that one instance restricts
// where others may run.
func (a *Ask) LimitsPeers() bool { return a.jobHosts || a.hosts || len(a.distinct) > 0 }

// LimitsAcrossNodes reports whether an instance can keep a second one off nodes other than its own.
func (a *Ask) LimitsAcrossNodes() bool {
	avoidsPlace := func(p *model.PodAffinity) bool {
		return p.Avoid && p.Weight == 0 && !strings.Contains(p.Attribute, "unique.")
	}
	return len(a.distinct) > 0 || slices.ContainsFunc(a.Group.PodAffinities, avoidsPlace)
}

// Constraints returns the text of each constraint that depends only on the node.
func (a *Ask) Constraints() []string {
	return seq.Map(a.rules, func(r *predicate) string { return r.text })
}

// WithoutConstraint returns a copy of the requirements without entry i of Constraints.
func (a *Ask) WithoutConstraint(i int) *Ask {
	next := *a
	next.rules = slices.Delete(slices.Clone(a.rules), i, i+1)
	return &next
}

// WithoutPeerLimits returns a copy of the requirements without distinct_hosts and distinct_property.
func (a *Ask) WithoutPeerLimits() *Ask {
	next := *a
	next.jobHosts = false
	next.hosts = false
	next.distinct = nil
	return &next
}

// OncePerNode returns a copy of the requirements that allows only one instance per node, as for a system job.
func (a *Ask) OncePerNode() *Ask {
	next := *a
	next.hosts = true
	return &next
}

// WithoutDrivers returns a copy of the requirements that needs no drivers.
func (a *Ask) WithoutDrivers() *Ask {
	next := *a
	next.Drivers = nil
	return &next
}

// Isolated reports whether the group has a network of its own.
func (a *Ask) Isolated() bool { return a.isolated }

// WithoutNetwork returns a copy of the requirements that does not need the node to support group networks.
func (a *Ask) WithoutNetwork() *Ask {
	next := *a
	next.isolated, next.bridged = false, false
	next.named = ""
	return &next
}

// WithoutDevice returns a copy of the requirements without entry i of Devices.
func (a *Ask) WithoutDevice(i int) *Ask {
	next := *a
	next.Devices = slices.Delete(slices.Clone(a.Devices), i, i+1)
	return &next
}

// WithoutPort returns a copy of the requirements without entry i of Ports.
func (a *Ask) WithoutPort(i int) *Ask {
	next := *a
	next.Ports = slices.Delete(slices.Clone(a.Ports), i, i+1)
	return &next
}

// WithDatacenters returns a copy of the requirements with different datacenters.
func (a *Ask) WithDatacenters(list ...string) *Ask {
	next := *a
	next.DCs = list
	return &next
}

// WithPool returns a copy of the requirements with a different node pool.
func (a *Ask) WithPool(pool string) *Ask {
	next := *a
	next.Pool = pool
	return &next
}
