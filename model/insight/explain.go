// Package insight defines the data types of placement explanations and what-if queries, which the servers, the API
// and the CLI share. It has no side effects.
//
// A Remedy's text is generated from its steps, so the printed advice is exactly what was tested.
//
// Example:
//
//	for _, g := range explanation.Groups {
//		for _, r := range g.Remedies { fmt.Println(r.Text) }
//	}
package insight

//go:generate go tool msgp -file . -o codec_gen.go -tests=false -io=false

import (
	"time"

	"github.com/steppe-project/steppe/model"
)

// Explanation describes, for one snapshot of the state, why a job's instances are on their nodes and why others
// cannot be placed.
type Explanation struct {
	Index      uint64 // log index of that snapshot
	Namespace  string
	JobID      string
	JobType    string
	JobVersion uint64
	JobStatus  string
	Priority   int
	// EvalID or AllocID is set if the query was about an evaluation or allocation instead of the whole job.
	EvalID  string `json:",omitempty"`
	AllocID string `json:",omitempty"`
	// Notes holds other relevant facts, such as that the job is stopped or what an evaluation is waiting for.
	Notes  []string
	Groups []*Group
	// Services are those that the job declares or its allocations report.
	Services []*Service `msg:",omitempty" json:",omitempty"`
}

// Group explains one group of the job.
type Group struct {
	Name    string
	Count   int // desired instances; for a system job, 1 per node
	Live    int // pending or running
	Running int
	Waiting int // instances that the pending evaluation is about to place
	Missing int // instances that cannot be placed at the moment
	// Fits is the number of nodes that could run one more instance.
	Fits     int
	Chosen   []*Choice
	Excluded []*Exclusion
	Binds    []*Binding
	Remedies []*Remedy
	// Then is the metric that the queried evaluation recorded when it ran.
	Then *model.AllocationMetric `json:",omitempty"`
	// Waits lists what the group is waiting for, such as unmet dependencies. Free capacity does not help until
	// then.
	Waits []string `msg:",omitempty" json:",omitempty"`
}

// Choice explains why an instance was placed on its node.
type Choice struct {
	AllocID  string
	Name     string
	NodeID   string
	NodeName string
	Placed   time.Time
	// Then lists the best nodes at the time when the scheduler began to place the group.
	Then []*Score
	// Now lists the best nodes if the instance were placed again today, plus its current node. If the current node
	// is missing, it no longer fits, and Unfit says why.
	Now   []*Score
	Unfit string `json:",omitempty"`
}

// Score is a node's placement score, with its components, each from -1 to 1.
type Score struct {
	NodeID     string
	NodeName   string
	Chosen     bool
	Components map[string]float64
	Final      float64
}

// Exclusion is a category of nodes that the group cannot use, all for the same reason.
type Exclusion struct {
	Datacenter string
	Pool       string
	Class      string
	Kind       string // pool, datacenter, not ready, driver, network, constraint, distinct, resource
	Reason     string
	Nodes      int
	Example    string // name of one of the excluded nodes
}

// Binding is a resource that is exhausted on nodes which are otherwise feasible for the group.
type Binding struct {
	Resource string
	Nodes    int
	Asked    int64 // MHz, MB or cores; 0 for resources without an amount
	MostFree int64 // the most that is free on any one node, named by On
	On       string
}
