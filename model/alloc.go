package model

import (
	"cmp"
	"strconv"
	"strings"
	"time"
)

// Desired statuses of an allocation (owned by the servers).
const (
	DesiredRun   = "run"
	DesiredStop  = "stop"
	DesiredEvict = "evict"
)

// Client statuses of an allocation. The node sets them, except that the servers set lost and unknown when the node
// is down. A status never moves backwards.
const (
	ClientPending  = "pending"
	ClientRunning  = "running"
	ClientComplete = "complete"
	ClientFailed   = "failed"
	ClientLost     = "lost"
	ClientUnknown  = "unknown"
)

// Allocation is one instance of a group on one node.
type Allocation struct {
	ID                    string
	Namespace             string
	EvalID                string
	Name                  string // <job>.<group>[<index>]
	NodeID                string
	NodeName              string
	JobID                 string
	JobVersion            uint64
	Job                   *Job `msg:"-"` // the version it runs; resolved by the store
	TaskGroup             string
	AllocatedResources    *AllocatedResources
	Metrics               *AllocationMetric
	DesiredStatus         string
	DesiredDescription    string
	DesiredTransition     DesiredTransition
	ClientStatus          string
	ClientDescription     string
	TaskStates            map[string]*TaskState
	DeploymentID          string
	DeploymentStatus      *AllocDeploymentStatus
	FollowupEvalID        string
	PreviousAllocation    string
	NextAllocation        string
	RescheduleTracker     *RescheduleTracker
	NetworkStatus         *AllocNetworkStatus
	PreemptedAllocations  []string
	PreemptedByAllocation string
	CreateIndex           uint64
	ModifyIndex           uint64
	AllocModifyIndex      uint64 // index of the last change by the servers, which the node must act on
	CreateTime            int64  // unix ns
	ModifyTime            int64
	ReportOrder           uint64 `json:"-"`                           // AllocUpdate.Order of the newest accepted report; 0 if none had one
	UnknownSince          int64  `msg:",omitempty" json:",omitempty"` // while the status is unknown: when its node was lost, in unix ns
	// Services holds the services from the node's newest report. It has a different
	// name in JSON, because existing clients expect a map under "Services".
	Services []*AllocService `msg:",omitempty" json:"ServiceStates,omitempty"`
	// Volumes and DiskFrom are fixed at placement.
	Volumes  []*VolumeClaim `msg:",omitempty" json:",omitempty"`
	DiskFrom []*DiskSource  `msg:",omitempty" json:",omitempty"`
	// Suspended is why the node must stop the tasks and keep them from starting, without ending the allocation.
	Suspended string `msg:",omitempty" json:",omitempty"`
	// Pod is set for an instance of a Kubernetes workload.
	Pod   *AllocPod    `msg:",omitempty" json:",omitempty"`
	Debug []*DebugTask `msg:",omitempty" json:",omitempty"`
}

// ServerTerminal reports whether the servers have told the allocation to stop.
func (a *Allocation) ServerTerminal() bool {
	return a.DesiredStatus == DesiredStop || a.DesiredStatus == DesiredEvict
}

// ClientTerminal reports whether the allocation has ended on its node or was marked lost.
func (a *Allocation) ClientTerminal() bool {
	return a.ClientStatus == ClientComplete || a.ClientStatus == ClientFailed || a.ClientStatus == ClientLost
}

// Terminal reports whether the allocation has ended or was told to stop. The scheduler reuses its resources at
// once, but the node starts a replacement only after the allocation has really ended.
func (a *Allocation) Terminal() bool { return a.ServerTerminal() || a.ClientTerminal() }

// NewReport reports whether an update is newer than all accepted ones, and comes from the agent that currently runs
// on the node. An update without an Order is always taken to be new.
func (a *Allocation) NewReport(up *AllocUpdate, node *Node) bool {
	return up.Order == 0 || up.Order > a.ReportOrder && (node == nil || up.Order > node.ReportsFrom)
}

// Index returns the number in Name, or -1.
func (a *Allocation) Index() int { return AllocIndex(a.Name) }

// AllocName builds an allocation's name.
func AllocName(jobID, group string, index int) string {
	return jobID + "." + group + "[" + strconv.Itoa(index) + "]"
}

// AllocIndex reads the index out of an allocation's name, or returns -1.
func AllocIndex(name string) int {
	i := strings.LastIndexByte(name, '[')
	if i < 0 || !strings.HasSuffix(name, "]") {
		return -1
	}
	n, err := strconv.Atoi(name[i+1 : len(name)-1])
	if err != nil || n < 0 {
		return -1
	}
	return n
}

// DesiredTransition is what the servers want an allocation to become next.
type DesiredTransition struct {
	Migrate                 *bool
	Reschedule              *bool
	ForceReschedule         *bool
	NoShutdownDelay         *bool
	MigrateDisablePlacement *bool
	Rebalance               *bool `msg:",omitempty" json:",omitempty"` // with Migrate: move only if there is a better node
	Handover                *bool `msg:",omitempty" json:",omitempty"` // with Migrate: stay unless a successor fits beside it
	// Pull is set while a move that stops the instance first waits for its images, and stays once they are there.
	Pull *MovePull `msg:",omitempty" json:",omitempty"`
}

// MovePull is the pull of an instance's images on the node to which it is about to move.
type MovePull struct {
	NodeID string
	Done   bool   `msg:",omitempty" json:",omitempty"`
	Error  string `msg:",omitempty" json:",omitempty"` // of the last attempt
}

// AllocDeploymentStatus is an allocation's state within a deployment. Canary is true until it is promoted. In a
// node's report, ModifyIndex is the AllocModifyIndex of the allocation as the node knows it.
type AllocDeploymentStatus struct {
	Healthy     *bool
	Timestamp   time.Time
	Canary      bool
	ModifyIndex uint64
}

// AllocNetworkStatus is the address inside the allocation's network namespace.
type AllocNetworkStatus struct {
	InterfaceName string
	Address       string
	AddressIPv6   string
	DNS           *DNSConfig
	// Direct says that the node publishes no ports, because others reach Address itself. Only CNI and plugin networks
	// set it.
	Direct bool `msg:",omitempty" json:",omitempty"`
	// Addresses is set instead of the other fields if several tasks have a network of their own.
	Addresses []string `msg:",omitempty" json:",omitempty"`
}

// OwnAddresses returns the addresses of the allocation's networks. The status may be nil.
func (s *AllocNetworkStatus) OwnAddresses() []string {
	switch {
	case s == nil:
		return nil
	case s.Address != "":
		return []string{s.Address}
	}
	return s.Addresses
}

// ReachedAt returns the host and port at which others reach one of the allocation's ports. The status may be nil.
func (s *AllocNetworkStatus) ReachedAt(p PortMapping) (host string, port int) {
	if s == nil || !s.Direct || s.Address == "" {
		return p.HostIP, p.Value
	}
	return s.Address, cmp.Or(max(0, p.To), p.Value)
}

// RescheduleTracker remembers earlier attempts of the same instance.
type RescheduleTracker struct {
	Events         []*RescheduleEvent
	LastReschedule string
}

// RescheduleEvent is one earlier attempt. RescheduleTime in unix ns.
type RescheduleEvent struct {
	RescheduleTime int64
	PrevAllocID    string
	PrevNodeID     string
	Delay          time.Duration
}

// Task states.
const (
	TaskPending = "pending"
	TaskRunning = "running"
	TaskDead    = "dead"
)

// TaskState is the observed state of one task.
type TaskState struct {
	State       string
	Failed      bool
	Restarts    uint64
	LastRestart time.Time
	StartedAt   time.Time
	FinishedAt  time.Time
	Events      []*TaskEvent
	Overran     bool `msg:",omitempty" json:",omitempty"` // it was stopped for exceeding max_run_duration
	// Image is the digest of the image that the task runs.
	Image string `msg:",omitempty" json:",omitempty"`
	// TemplateChange is set from a change of variables until the task has been healthy with the new values.
	TemplateChange *TemplateChange `msg:",omitempty" json:",omitempty"`
	// TemplateProblem says why a running task's rendered templates lack the current values of variables.
	TemplateProblem string `msg:",omitempty" json:",omitempty"`
	// Warming is set while a running task has yet to pass its post_start hook or its startup_check.
	Warming bool `msg:",omitempty" json:",omitempty"`
	// AnonymousVolumes are the paths in its container whose data passes to the instance's successor: an image's VOLUME, or / for its layer.
	AnonymousVolumes []string `msg:",omitempty" json:",omitempty"`
}

// Successful reports whether the task ended without failure.
func (t *TaskState) Successful() bool { return t.State == TaskDead && !t.Failed }

// MaxTaskEvents limits a task's history; the newest are kept.
const MaxTaskEvents = 10

// Task event types, as clients of the API know them.
const (
	EventReceived         = "Received"
	EventTaskSetup        = "Task Setup"
	EventSetupFailure     = "Setup Failure"
	EventDriver           = "Driver"
	EventDriverFailure    = "Driver Failure"
	EventStarted          = "Started"
	EventTerminated       = "Terminated"
	EventRestarting       = "Restarting"
	EventNotRestarting    = "Not Restarting"
	EventKilling          = "Killing"
	EventKilled           = "Killed"
	EventRestartSignal    = "Restart Signaled"
	EventSignaling        = "Signaling"
	EventSiblingFailed    = "Sibling Task Failed"
	EventLeaderDead       = "Leader Task Dead"
	EventMainTasksDead    = "Main Tasks Dead"
	EventClientReconnect  = "Reconnected"
	EventFailedValidation = "Failed Validation"
	EventHookMessage      = "Task hook message"
	EventLost             = "Lost"
	EventDisconnected     = "Disconnected"
	EventService          = "Service"
	EventUnhealthy        = "Alloc Unhealthy"
	EventDiskExceeded     = "Disk Resources Exceeded"
	EventResized          = "Resized"
)

// TaskEvent is something that happened to a task. DisplayMessage is for people;
// Time in unix ns. Details carries exit_code, signal, oom_killed, restart_reason ...
type TaskEvent struct {
	Type           string
	Time           int64
	DisplayMessage string
	Details        map[string]string
	Message        string
	FailsTask      bool
	RestartReason  string
	ExitCode       int
	Signal         int
	KillTimeout    time.Duration
	StartDelay     int64
	DriverError    string
	KillReason     string
}

// AllocUpdate is a node's report on one allocation. Order increases with every report of a node, across sessions
// and agent restarts, so that late or duplicate reports can be recognized. Old log entries have 0.
type AllocUpdate struct {
	ID                string
	Order             uint64
	ClientStatus      string
	ClientDescription string
	TaskStates        map[string]*TaskState
	DeploymentStatus  *AllocDeploymentStatus
	NetworkStatus     *AllocNetworkStatus
	Services          []*AllocService       `msg:",omitempty" json:",omitempty"` // every report has the complete list
	DebugStates       map[string]*TaskState `msg:",omitempty" json:",omitempty"`
}

// AllocationMetric tells how a placement was decided, or why it failed.
type AllocationMetric struct {
	NodesEvaluated     int
	NodesFiltered      int
	NodesInPool        int
	NodePool           string
	NodesAvailable     map[string]int // by datacenter
	ClassFiltered      map[string]int
	ConstraintFiltered map[string]int
	NodesExhausted     int
	ClassExhausted     map[string]int
	DimensionExhausted map[string]int
	QuotaExhausted     []string
	ResourcesExhausted map[string]*Resources
	Scores             map[string]float64
	AllocationTime     time.Duration
	CoalescedFailures  int
	ScoreMetaData      []*NodeScoreMeta
	// Remedies are changes that would let the placement succeed, smallest first.
	Remedies []string `json:",omitempty"`
	Waits    []string `msg:",omitempty" json:",omitempty"` // what the group is waiting for, such as unmet dependencies
	Gang     string   `msg:",omitempty" json:",omitempty"` // for an all-or-nothing group: how many of its instances fit
	// Kept lists the jobs whose disruption budgets prevented instances from being stopped.
	Kept []NamespacedID `msg:",omitempty" json:",omitempty"`
}

// NodeScoreMeta is one node's score by component.
type NodeScoreMeta struct {
	NodeID    string
	Scores    map[string]float64
	NormScore float64
}

// Migrating reports whether the allocation was asked to move to another node.
func (a *Allocation) Migrating() bool {
	return a.DesiredTransition.Migrate != nil && *a.DesiredTransition.Migrate
}

// HandingOver reports whether a restart has asked for a successor beside the allocation.
func (a *Allocation) HandingOver() bool {
	return a.Migrating() && a.DesiredTransition.Handover != nil && *a.DesiredTransition.Handover
}

// MoveTrigger returns the trigger of the evaluations that carry the allocation's move on.
func (a *Allocation) MoveTrigger() string {
	switch {
	case a.Rebalancing():
		return TriggerRebalance
	case a.HandingOver():
		return TriggerAllocStop
	}
	return TriggerNodeDrain
}

// AwaitedPull returns the pull for which the allocation's move waits, or nil. The allocation may be nil.
func (a *Allocation) AwaitedPull() *MovePull {
	if a == nil || a.Terminal() || !a.Migrating() {
		return nil
	}
	if pull := a.DesiredTransition.Pull; pull != nil && !pull.Done {
		return pull
	}
	return nil
}

// MergeTransition returns the current transition, now, with the fields that are set in next replaced. Setting
// Migrate also replaces the fields that describe the migration.
func MergeTransition(now, next DesiredTransition) DesiredTransition {
	now.Migrate = cmp.Or(next.Migrate, now.Migrate)
	now.Reschedule = cmp.Or(next.Reschedule, now.Reschedule)
	now.ForceReschedule = cmp.Or(next.ForceReschedule, now.ForceReschedule)
	now.NoShutdownDelay = cmp.Or(next.NoShutdownDelay, now.NoShutdownDelay)
	now.MigrateDisablePlacement = cmp.Or(next.MigrateDisablePlacement, now.MigrateDisablePlacement)
	now.Pull = cmp.Or(next.Pull, now.Pull)
	if next.Migrate != nil {
		now.Rebalance, now.Handover, now.Pull = next.Rebalance, next.Handover, next.Pull
	}
	return now
}
