package insight

import (
	"time"

	"github.com/steppe-project/steppe/model"
)

// Question is a what-if scenario. All of its events happen at the same moment, in this order: nodes are added, jobs
// are written and scaled, drains begin, nodes are lost.
type Question struct {
	Add   []*Addition
	Jobs  []*model.Job // jobs to register or update
	Scale []*Scaling
	Stop  []*model.NamespacedID
	Drain []*Draining
	Lose  []*Selection
	// Horizon is how far ahead to simulate; 0 means a day.
	Horizon time.Duration
}

// Selection selects the nodes that match all of its non-empty fields. It is an error if no node matches.
type Selection struct {
	Node       string `json:",omitempty"` // id, id prefix or name
	Datacenter string `json:",omitempty"`
	Pool       string `json:",omitempty"`
	Class      string `json:",omitempty"`
	// Rules are constraints as jobs have them: "${meta.rack} = r1".
	Rules []*model.Constraint `json:",omitempty"`
}

// Draining drains the selected nodes. A Deadline of 0 means none, and a negative one forces the drain at once.
type Draining struct {
	Selection
	Deadline         time.Duration
	IgnoreSystemJobs bool
}

// Addition adds Count copies of an existing node: the first one that Like selects.
type Addition struct {
	Count int
	Like  Selection
}

// Scaling changes the count of a group. Group may be empty if the job has only one.
type Scaling struct {
	Namespace string
	JobID     string
	Group     string
	Count     int
	Relative  bool // Count is added to the current count
}

// Answer is the simulated outcome of a Question.
type Answer struct {
	Index   uint64 // log index of the state that the simulation started from
	Lost    []*NodeRef
	Drained []*NodeRef
	Added   []*NodeRef
	// Groups lists the groups that are affected, and Allocs up to MaxFates of their instances. Stays is how many
	// live instances stay where they are.
	Groups  []*Outcome
	Allocs  []*Fate
	Stays   int
	Fates   int // total number of affected instances, which may exceed len(Allocs)
	Before  []*Fullness
	After   []*Fullness
	Brake   *BrakeWord
	Moments []*Moment
	// Lasts is the simulated time until nothing changes any more, up to the horizon. MadeOf explains what takes
	// that long.
	Lasts    time.Duration
	Unended  string `json:",omitempty"` // why the simulation stopped early
	MadeOf   []string
	Warnings []string
	// Risks say what the loss or the drain of the nodes costs, as for the loss of any one machine.
	Risks []Risk `json:",omitempty" msg:",omitempty"`
}

// Risk is the part of a loss.Risk that a simulation tells.
type Risk struct {
	Namespace, App string `json:",omitempty"`
	Harm           string
	Down           bool
	Text           string
	Cure           string `json:",omitempty"`
}

// MaxFates limits the instances listed in an answer, so that it fits in a reply.
const MaxFates = 20_000

// NodeRef names a node.
type NodeRef struct{ ID, Name, Datacenter, Pool, Class string }

// Outcome is what happens to a group.
type Outcome struct {
	Namespace, JobID, Group string
	Count                   int // desired count at the end
	Before, After           int // live instances
	Stay                    int // includes those that are updated in place
	Move                    int
	Stop                    int
	Start                   int
	Update                  int                     // instances updated in place
	Pending                 int                     // desired, but not placed
	Waited                  int                     // instances that were already unplaced before the scenario
	Why                     *model.AllocationMetric `json:",omitempty"`
	Remedies                []*Remedy               `json:",omitempty"`
}

// What happens to an instance.
const (
	FateMoves   = "moves"   // replaced on another node
	FateStarts  = "starts"  // a new instance starts
	FateStops   = "stops"   // no longer needed
	FatePending = "pending" // ended, and its replacement cannot be placed
	FateUpdates = "updates" // replaced by one of a newer version
)

// Fate is what happens to one instance.
type Fate struct {
	AllocID          string // "" for a new instance
	Name             string
	Namespace        string
	JobID            string
	Group            string
	What             string
	NodeID, NodeName string // its current node; "" for a new instance
	ToID, ToName     string // its node at the end
	Reason           string
	After            time.Duration // simulated time at which this was decided
}

// Fullness is the utilization of the nodes in one datacenter and pool, in percent.
type Fullness struct {
	Datacenter, Pool string
	Nodes            int // number of ready nodes
	CPU, Memory      Fill
	Disk             Fill
}

// Fill is the utilization of one resource: the average over all nodes, and that of the fullest node, named by On.
type Fill struct {
	Average float64
	Worst   float64
	On      string
}

// BrakeWord reports whether the scenario loses so many nodes at once that the leader limits the rate at which it marks them
// down (the mass-loss brake).
type BrakeWord struct {
	Engages   bool
	Vanished  int
	Nodes     int
	Threshold float64
	MinNodes  int
	Rate      int           // nodes marked down per minute
	Lasts     time.Duration // time until the last node is marked down
}

// Moment is an event in the simulation, at a time relative to its start.
type Moment struct {
	At   time.Duration
	What string
}
