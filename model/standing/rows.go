package standing

//go:generate go tool msgp -file rows.go -tests=false -io=false

// Standing is the status that users see: one word and, if something went wrong, its cause.
type Standing struct{ Word, Cause string }

// JobRow is a job's entry in a list that user interfaces poll frequently.
type JobRow struct {
	ID, Namespace, Name, Type, ParentID string
	// Set is the name of the set of jobs that were applied together with this one.
	Set                           string
	Images                        []string
	Version                       uint64
	SubmitTime                    int64
	Stop, Periodic, Parameterized bool
	// Paused is set for a periodic job that launches nothing.
	Paused bool `json:",omitempty" msg:",omitempty"`
	// Wanted, Running and Unplaced count instances. Unplaced ones wait for a node.
	Wanted, Running, Unplaced int
	Standing                  Standing
	// Deployment is nil unless one is active.
	Deployment *ActiveDeployment
}

// ActiveDeployment is a deployment that has not ended.
type ActiveDeployment struct {
	ID, Status string
	// AwaitsPromotion is set while a group has canaries that are not promoted.
	AwaitsPromotion bool
}

// AllocRow is an allocation's entry in a list that user interfaces poll frequently.
type AllocRow struct {
	ID, Name, Namespace, JobID, TaskGroup string
	JobVersion                            uint64
	NodeID, NodeName                      string
	ClientStatus, DesiredStatus           string
	Canary                                bool
	// Healthy is nil until a deployment has judged the allocation healthy or unhealthy.
	Healthy *bool
	// Restarts is the total number of restarts of the allocation's tasks.
	Restarts               int
	CreateTime, ModifyTime int64
	Standing               Standing
}

// NodeRow is a node's entry in a list that user interfaces poll frequently.
type NodeRow struct {
	ID, Name, Address, Datacenter, NodePool, NodeClass string
	// Version is the node's Steppe version.
	Version                       string
	Status, SchedulingEligibility string
	Drain                         bool
	Standing                      Standing
	// Allocs counts the allocations that have not ended.
	Allocs int
	// CPU is in MHz, Memory and Disk are in MB.
	CPU, Memory, Disk Capacity
	// Devices counts those that its allocations hold.
	Devices int `json:",omitempty"`
}

// Capacity is how much of a resource a node offers to tasks, and how much of that its allocations have reserved.
type Capacity struct{ Total, Reserved int64 }
