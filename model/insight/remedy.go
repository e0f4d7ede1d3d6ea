package insight

import (
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// Remedy is a suggested change that would let all missing instances of a group be placed. It works only if all of its steps are taken.
type Remedy struct {
	Text  string // the steps, described for users
	Steps []*Step
	// Tried is set if a trial run of the scheduler with this change placed all missing instances.
	Tried bool
}

// The values of Step.Do. The comments refer to the other fields of the Step.
const (
	DoLower      = "lower"      // lower resource What of Task, or the group's disk: From → To
	DoCount      = "count"      // lower the group's count: From → To
	DoDrop       = "drop"       // remove constraint number Position in Where (job, group, task)
	DoLimit      = "limit"      // raise the distinct_property limit of that constraint: From → To
	DoPort       = "port"       // static port What becomes dynamic
	DoDevice     = "device"     // lower request number Position of Task for device What: From → To
	DoMemoryNode = "numa"       // let Task's cores span NUMA nodes: affinity becomes "prefer"
	DoDatacenter = "datacenter" // What is added to the job's datacenters
	DoPool       = "pool"       // the job's node_pool becomes What
	DoDriver     = "driver"     // drivers What are enabled on Nodes
	DoAllow      = "allow"      // add the settings in What to the agents of Nodes
	DoRepair     = "repair"     // repair a driver or the network on Nodes; What is the first node's problem
	DoReady      = "ready"      // make Nodes accept new work again
	DoAdd        = "add"        // add To nodes, like Nodes[0] or tailored to Size
	DoScale      = "scale"      // scale down group Task of another job: From → To
	DoWait       = "wait"       // wait until another job's batch instances have completed
	DoStop       = "stop"       // stop another job
	DoAvoid      = "avoid"      // the group gets a constraint that keeps it off Nodes
)

// The values of Step.Where: the block that contains a constraint.
const (
	InJob   = "job"
	InGroup = "group"
	InTask  = "task"
)

// Step is one change of a remedy. Do determines which other fields are used.
type Step struct {
	Do        string
	Group     string
	Task      string   `json:",omitempty"`
	What      string   `json:",omitempty"`
	Where     string   `json:",omitempty"`
	Position  int      `json:",omitempty"` // 1-based, in the order of the job file
	From      int64    `json:",omitempty"`
	To        int64    `json:",omitempty"`
	Namespace string   `json:",omitempty"` // namespace of the other job, if the step changes one
	JobID     string   `json:",omitempty"`
	Priority  int      `json:",omitempty"`
	Nodes     []string `json:",omitempty"` // ids
	Names     []string `json:",omitempty"` // display names of Nodes, possibly with their status
	Size      *Size    `json:",omitempty"`
}

// Size describes a node that should be added.
type Size struct {
	CPU, Memory, Disk int64 // MHz, MB, MB
	Cores             int
	Datacenter, Pool  string
	Class             string   `json:",omitempty"`
	Drivers           []string `json:",omitempty"`
	Devices           []string `json:",omitempty"` // each in the quantity that the instances request
	Rules             []string `json:",omitempty"` // constraints that the node must meet
	Apart             []string `json:",omitempty"` // attributes in which each node must have a distinct value
}

// maxNames limits the nodes that a text lists.
const maxNames = 5

// NewRemedy returns a remedy with the given steps, and generates its text.
func NewRemedy(tried bool, steps ...*Step) *Remedy {
	parts := seq.Map(steps, (*Step).Words)
	return &Remedy{Text: strings.Join(parts, ", and "), Steps: steps, Tried: tried}
}

// Words describes the step for users.
func (s *Step) Words() string {
	switch s.Do {
	case DoLower:
		return s.lower()
	case DoCount:
		return fmt.Sprintf("lower count from %d to %d", s.From, s.To)
	case DoDrop:
		return fmt.Sprintf("drop constraint %d of the %s: `%s`", s.Position, s.place(), s.What)
	case DoLimit:
		return fmt.Sprintf("raise the limit of constraint %d of the %s (`%s`) from %d to %d", s.Position, s.place(), s.What, s.From, s.To)
	case DoPort:
		return fmt.Sprintf("let port %q be dynamic instead of %d", s.What, s.From)
	case DoDevice:
		if s.To == 0 {
			return fmt.Sprintf("let task %q do without device %s", s.Task, s.What)
		}
		return fmt.Sprintf("let task %q ask for %d instead of %d of device %s", s.Task, s.To, s.From, s.What)
	case DoMemoryNode:
		return fmt.Sprintf("let the cores of task %q be of several NUMA nodes: affinity = \"prefer\"", s.Task)
	case DoDatacenter:
		return fmt.Sprintf("add datacenter %q to the job's datacenters", s.What)
	case DoPool:
		return fmt.Sprintf("set node_pool to %q", s.What)
	case DoDriver:
		return fmt.Sprintf("enable driver %s on %s: %s", s.What, s.names(), HowToEnable(strings.Split(s.What, ", ")))
	case DoAllow:
		return fmt.Sprintf("add %s to the agent's configuration on %s, and restart the agent", s.What, s.names())
	case DoRepair:
		return fmt.Sprintf("repair %s: %s", s.names(), s.What)
	case DoReady:
		return s.ready()
	case DoAdd:
		return s.add()
	case DoScale:
		return fmt.Sprintf("lower count of group %q of job %q%s from %d to %d", s.Task, s.JobID, s.rank(), s.From, s.To)
	case DoWait:
		return fmt.Sprintf("wait until batch job %q%s has completed (%s)", s.JobID, s.rank(), count(s.From, "instance"))
	case DoStop:
		return fmt.Sprintf("stop job %q%s", s.JobID, s.rank())
	case DoAvoid:
		return fmt.Sprintf("keep it off %s, with a constraint `${node.unique.id} != ...` for each, or give what it lacks there more room", s.names())
	}
	return s.Do
}

// LackedDrivers returns the drivers that at least one of the nodes cannot run.
func LackedDrivers(drivers []string, nodes ...*model.Node) []string {
	return slices.DeleteFunc(slices.Clone(drivers), func(name string) bool {
		return !slices.ContainsFunc(nodes, func(n *model.Node) bool { d := n.Drivers[name]; return d == nil || !d.Detected || !d.Healthy })
	})
}

// HowToEnable returns instructions for enabling the drivers on a node.
func HowToEnable(drivers []string) string {
	var ways []string
	for _, name := range drivers {
		switch name {
		case "raw_exec":
			ways = append(ways, "add `plugin \"raw_exec\" { config { enabled = true } }` to the agent's configuration and restart it, or use driver \"exec\"")
		case "exec":
			ways = append(ways, "run the agent as root, or use driver \"raw_exec\" (`steppe node status NODE` says what a node lacks)")
		case "cri":
			ways = append(ways, "install containerd, add `plugin \"cri\" { config { socket = \"/run/containerd/containerd.sock\" } }` "+
				"to the agent's configuration and restart it (see the manual's page on the cri driver)")
		case "docker", "podman", "container":
			ways = append(ways, "run the agent as root (`steppe node status NODE` says what a node lacks)")
		default:
			ways = append(ways,
				fmt.Sprintf("%s is not built in: put its plugin into the agent's plugin_dir, add `plugin \"FILE\" {}` to the configuration and restart it",
					name))
		}
	}
	return strings.Join(slices.Compact(ways), "; ")
}

func (s *Step) lower() string {
	unit := map[string]string{"cpu": " MHz", "memory": " MB", "disk": " MB"}[s.What]
	of := ""
	if s.Task != "" {
		of = fmt.Sprintf(" of task %q", s.Task)
	}
	return fmt.Sprintf("lower %s%s from %d%s to %d%s", s.What, of, s.From, unit, s.To, unit)
}

func (s *Step) place() string {
	if s.Where == InTask {
		return fmt.Sprintf("task %q", s.Task)
	}
	return s.Where
}

func (s *Step) rank() string {
	if s.Namespace != "" && s.Namespace != "default" {
		return fmt.Sprintf(" (namespace %s, priority %d)", s.Namespace, s.Priority)
	}
	return fmt.Sprintf(" (priority %d)", s.Priority)
}

func (s *Step) names() string {
	list := s.Names
	if len(list) > maxNames {
		list = append(append([]string{}, list[:maxNames]...), count(int64(len(s.Names)-maxNames), "other"))
	}
	if len(s.Names) == 1 {
		return "node " + list[0]
	}
	return fmt.Sprintf("%d nodes: %s", len(s.Names), strings.Join(list, ", "))
}

func (s *Step) ready() string {
	return fmt.Sprintf("have %s take new work again", s.names())
}

func (s *Step) add() string {
	z := s.Size
	var b strings.Builder
	fmt.Fprintf(&b, "add %s", count(s.To, "node"))
	if len(s.Names) > 0 {
		if z.Class != "" {
			fmt.Fprintf(&b, " of class %s", z.Class)
		}
		fmt.Fprintf(&b, " like %s", s.Names[0])
	}
	fmt.Fprintf(&b, " to datacenter %s and node pool %s: %d MHz, %d MB of memory, %d MB of disk", z.Datacenter, z.Pool, z.CPU, z.Memory, z.Disk)
	if len(s.Names) > 0 {
		return b.String()
	}
	if s.To > 1 {
		b.WriteString(" each")
	}
	if z.Cores > 0 {
		fmt.Fprintf(&b, ", %s to reserve", count(int64(z.Cores), "core"))
	}
	if len(z.Drivers) > 0 {
		fmt.Fprintf(&b, ", driver %s", strings.Join(z.Drivers, ", "))
	}
	if len(z.Devices) > 0 {
		fmt.Fprintf(&b, ", with devices %s", strings.Join(z.Devices, ", "))
	}
	for _, r := range z.Rules {
		fmt.Fprintf(&b, ", `%s`", r)
	}
	for _, a := range z.Apart {
		fmt.Fprintf(&b, ", a value of its own of %s", a)
	}
	return b.String()
}

func count(n int64, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return fmt.Sprintf("%d %ss", n, what)
}
