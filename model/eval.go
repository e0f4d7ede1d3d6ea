package model

import "time"

// Evaluation statuses.
const (
	EvalBlocked   = "blocked"
	EvalPending   = "pending"
	EvalComplete  = "complete"
	EvalFailed    = "failed"
	EvalCancelled = "canceled"
)

// What triggered an evaluation.
const (
	TriggerJobRegister     = "job-register"
	TriggerJobDeregister   = "job-deregister"
	TriggerPeriodicJob     = "periodic-job"
	TriggerNodeDrain       = "node-drain"
	TriggerNodeUpdate      = "node-update"
	TriggerAllocStop       = "alloc-stop"
	TriggerScheduled       = "scheduled"
	TriggerRollingUpdate   = "rolling-update"
	TriggerDeployment      = "deployment-watcher"
	TriggerFailedFollowUp  = "failed-follow-up"
	TriggerMaxPlanAttempts = "max-plan-attempts"
	TriggerRetryFailed     = "alloc-failure"
	TriggerQueuedAllocs    = "queued-allocs"
	TriggerPreemption      = "preemption"
	TriggerScaling         = "job-scaling"
	TriggerReconnect       = "reconnect"
	TriggerMaxPartial      = "max-partial"
)

// Evaluation asks the scheduler to look at one job.
type Evaluation struct {
	ID                   string
	Priority             int
	Type                 string // the job's type
	TriggeredBy          string
	Namespace            string
	JobID                string
	JobModifyIndex       uint64
	NodeID               string
	NodeModifyIndex      uint64
	DeploymentID         string
	Status               string
	StatusDescription    string
	Wait                 time.Duration
	WaitUntil            time.Time
	NextEval             string
	PreviousEval         string
	BlockedEval          string
	RelatedEvals         []*EvaluationStub `msg:"-"`
	FailedTGAllocs       map[string]*AllocationMetric
	ClassEligibility     map[string]bool // if blocked: whether each computed node class is feasible
	EscapedComputedClass bool            // constraints on unique attributes: any node change may help
	QuotaLimitReached    string
	AnnotatePlan         bool
	PlanAnnotations      *PlanAnnotations
	QueuedAllocations    map[string]int
	SnapshotIndex        uint64 // index of the state snapshot that the scheduler used
	Attempts             int    // deliveries so far, which the broker limits
	CreateIndex          uint64
	ModifyIndex          uint64
	CreateTime           int64 // unix ns
	ModifyTime           int64
	Gang                 string `msg:",omitempty" json:",omitempty"` // all-or-nothing group whose max_partial expires at WaitUntil
	// HeldClasses are the node classes whose free room is kept for another namespace. The broker sets it for one delivery.
	HeldClasses map[string]bool `msg:"-" json:"-"`
}

// Terminal reports whether the evaluation has reached a final status.
func (e *Evaluation) Terminal() bool {
	return e.Status == EvalComplete || e.Status == EvalFailed || e.Status == EvalCancelled
}

// EvaluationStub is an Evaluation without the details of failed placements.
type EvaluationStub struct {
	ID                string
	Priority          int
	Type              string
	TriggeredBy       string
	Namespace         string
	JobID             string
	NodeID            string
	DeploymentID      string
	Status            string
	StatusDescription string
	WaitUntil         time.Time
	NextEval          string
	PreviousEval      string
	BlockedEval       string
	CreateIndex       uint64
	ModifyIndex       uint64
	CreateTime        int64
	ModifyTime        int64
}

// PlanAnnotations summarise what a plan would do.
type PlanAnnotations struct {
	DesiredTGUpdates map[string]*DesiredUpdates
}

// DesiredUpdates counts a plan's effects on one group.
type DesiredUpdates struct {
	Ignore            uint64
	Place             uint64
	Migrate           uint64
	Stop              uint64
	InPlaceUpdate     uint64
	DestructiveUpdate uint64
	Canary            uint64
	Preemptions       uint64
	Disconnect        uint64
	Reconnect         uint64
	RescheduleNow     uint64
	RescheduleLater   uint64
}
