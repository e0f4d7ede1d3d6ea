package model

import (
	"time"

	"github.com/steppe-project/steppe/internal/errtext"
)

// Job types.
const (
	JobTypeService  = "service"
	JobTypeBatch    = "batch"
	JobTypeSystem   = "system"
	JobTypeSysbatch = "sysbatch"
)

// Job statuses.
const (
	JobStatusPending = "pending"
	JobStatusRunning = "running"
	JobStatusDead    = "dead"
)

// Default names, and the names that select all node pools or namespaces.
const (
	DefaultRegion    = "global"
	DefaultNamespace = "default"
	DefaultNodePool  = "default"
	AllNodePool      = "all"
	AllNamespaces    = "*"
)

// Job is what a user wants to run. The fields after UI are set by the server.
type Job struct {
	Region           string
	Namespace        string
	ID               string
	Name             string
	Type             string
	Priority         int // 1..100
	AllAtOnce        bool
	Datacenters      []string // globs
	NodePool         string
	Constraints      []*Constraint
	Affinities       []*Affinity
	TaskGroups       []*TaskGroup
	Update           *UpdateStrategy
	Multiregion      *Multiregion
	Spreads          []*Spread
	Periodic         *PeriodicConfig
	ParameterizedJob *ParameterizedJobConfig
	Reschedule       *ReschedulePolicy
	Migrate          *MigrateStrategy
	Meta             map[string]string
	UI               *JobUIConfig
	DependsOn        []*Dependency `msg:",omitempty" json:",omitempty"` // applies to all groups
	DisruptionBudget *Budget       `msg:",omitempty" json:",omitempty"`

	Stop                     bool
	ParentID                 string
	Dispatched               bool
	DispatchIdempotencyToken string
	Payload                  []byte
	ConsulNamespace          string
	VaultNamespace           string
	NomadTokenID             string
	Status                   string
	StatusDescription        string
	Stable                   bool
	Version                  uint64
	SubmitTime               int64 // unix ns
	CreateIndex              uint64
	ModifyIndex              uint64 // index of the last change, including status changes
	JobModifyIndex           uint64 // index of the last change to the specification
	VersionTag               *JobVersionTag
	// Confined is false only for a job of Steppe 0.1 that the cluster has not migrated yet. Nodes confine every task.
	Confined bool `msg:",omitempty" json:",omitempty"`
	// Idle names the groups that are scaled to zero until a request arrives for them. Like Status, it can change without
	// creating a new job version.
	Idle []string `msg:",omitempty" json:",omitempty"`
	// Settings mark the values that commands have set on top of the job's file.
	Settings []*Setting `msg:",omitempty" json:",omitempty"`
	// ActsFor is set on an app's cron jobs and release commands.
	ActsFor *ActsFor `msg:",omitempty" json:",omitempty"`
}

// JobVersionTag names a version of a job.
type JobVersionTag struct {
	Name        string
	Description string
	TaggedTime  int64
}

// JobUIConfig is shown in the console.
type JobUIConfig struct {
	Description string
	Links       []*JobUILink
}

// JobUILink is one link of a JobUIConfig.
type JobUILink struct {
	Label string
	URL   string
}

// TaskGroup is a set of tasks that run together on one node, Count times.
type TaskGroup struct {
	Name                      string
	Count                     int
	Constraints               []*Constraint
	Affinities                []*Affinity
	Tasks                     []*Task
	Spreads                   []*Spread
	Volumes                   map[string]*VolumeRequest
	RestartPolicy             *RestartPolicy
	Disconnect                *DisconnectStrategy
	ReschedulePolicy          *ReschedulePolicy
	EphemeralDisk             *EphemeralDisk
	Update                    *UpdateStrategy
	Migrate                   *MigrateStrategy
	Stateful                  *StatefulConfig `json:",omitempty" msg:",omitempty"`
	Networks                  []*NetworkResource
	Meta                      map[string]string
	Services                  []*Service
	ShutdownDelay             time.Duration
	MaxRunDuration            time.Duration
	StopAfterClientDisconnect time.Duration
	MaxClientDisconnect       time.Duration
	Scaling                   *ScalingPolicy
	Consul                    *Consul
	PreventRescheduleOnLost   bool
	DependsOn                 []*Dependency  `msg:",omitempty" json:",omitempty"`
	Uses                      []*Use         `msg:",omitempty" json:",omitempty"`
	Offers                    []*Offer       `msg:",omitempty" json:",omitempty"`
	Completion                *Completion    `msg:",omitempty" json:",omitempty"`
	PodAffinities             []*PodAffinity `msg:",omitempty" json:",omitempty"`
	Tolerations               []*Toleration  `msg:",omitempty" json:",omitempty"`
	Gang                      *GangConfig    `msg:",omitempty" json:",omitempty"`
	DisruptionBudget          *Budget        `msg:",omitempty" json:",omitempty"`
	NetworkPolicy             *NetworkPolicy `msg:",omitempty" json:",omitempty"`
	OnSuccess                 string         `msg:",omitempty" json:",omitempty"`
}

// Constraint filters nodes. Operators: = == is, != not, >, >=, <, <=, regexp,
// version, semver, set_contains, set_contains_all, set_contains_any, is_set,
// is_not_set, distinct_hosts, distinct_property.
type Constraint struct {
	LTarget string
	RTarget string
	Operand string
}

// Affinity prefers (or, with a negative weight, avoids) nodes; weight -100..100.
type Affinity struct {
	LTarget string
	RTarget string
	Operand string
	Weight  int8
}

// PodAffinity places a group's instances with, or away from, the Kubernetes pods of other jobs in its namespace. It never moves one.
type PodAffinity struct {
	// Labels selects the pods, as in "app=db,role!=backup".
	Labels string
	// Attribute is what nodes share if they count as one place, such as ${node.datacenter}.
	Attribute string
	Avoid     bool
	// Weight, from 1 to 100, makes it a preference. Without one it is required.
	Weight int
}

// Spread distributes a group over the values of an attribute; weight 0..100.
type Spread struct {
	Attribute    string
	Weight       int8
	SpreadTarget []*SpreadTarget
}

// SpreadTarget is the share of one value, in percent.
type SpreadTarget struct {
	Value   string
	Percent uint8
}

// GangConfig makes a group run all of its instances or none. Missing instances are placed in one
// plan or not at all. After a loss the others keep running for MaxPartial, and are then stopped.
// If the lost instance cannot be rescheduled, they are stopped at once and for good. Completed
// instances of a batch job count as present.
type GangConfig struct {
	MaxPartial time.Duration // how long it may run incomplete after losing instances; 0 for not at all
}

// UpdateStrategy says how a new version replaces the old one.
type UpdateStrategy struct {
	Stagger          time.Duration
	MaxParallel      int
	HealthCheck      string // checks, task_states, manual
	MinHealthyTime   time.Duration
	HealthyDeadline  time.Duration
	ProgressDeadline time.Duration
	Canary           int
	AutoRevert       bool
	AutoPromote      bool
	// Order is OrderAuto, OrderStopFirst or empty. With OrderAuto, admission sets Canary and AutoPromote.
	Order string `msg:",omitempty" json:",omitempty"`
	// OnDelete keeps the updates of a system job from replacing any instance. One that is stopped comes back with the newest version.
	OnDelete bool `msg:",omitempty" json:",omitempty"`
}

// MigrateStrategy says how a drain moves a group.
type MigrateStrategy struct {
	MaxParallel     int
	HealthCheck     string
	MinHealthyTime  time.Duration
	HealthyDeadline time.Duration
}

// StatefulConfig gives each instance of a group a stable ordinal, and ensures that no ordinal runs twice at the same time. The
// ordinal is the index in the allocation's name. It is placed again only when its last allocation has certainly ended: the node
// has reported that, TaskGroup.GoneAfter has passed, or the node was purged. In an ordered group, an ordinal starts when all
// lower ones are healthy.
type StatefulConfig struct {
	Ordered   bool // one at a time: started from 0 up, stopped and updated from the top down
	Partition int  // updates only replace ordinals from this index on
	// ShrinkWhenHealthy makes an ordered group keep its surplus instances while a lower one is unhealthy.
	ShrinkWhenHealthy bool `msg:",omitempty" json:",omitempty"`
	// OnDelete keeps updates from replacing any instance. One that is stopped or lost comes back with the newest version.
	OnDelete bool `msg:",omitempty" json:",omitempty"`
	// SelfReplicating says that the instances are members which copy their data among themselves, and need a majority.
	SelfReplicating bool `msg:",omitempty" json:",omitempty"`
}

// Restart modes.
const (
	RestartModeFail  = "fail"
	RestartModeDelay = "delay"
)

// RestartPolicy says how a task is restarted on its node.
type RestartPolicy struct {
	Interval        time.Duration
	Attempts        int
	Delay           time.Duration
	Mode            string
	RenderTemplates bool
	// MaxDelay, if set, makes each restart wait twice as long as the one before, up to this limit. A run of twice the limit
	// takes the wait back to Delay.
	MaxDelay time.Duration `msg:",omitempty" json:",omitempty"`
}

// Delay functions of a ReschedulePolicy.
const (
	DelayConstant    = "constant"
	DelayExponential = "exponential"
	DelayFibonacci   = "fibonacci"
)

// ReschedulePolicy says how a failed allocation is replaced on another node.
type ReschedulePolicy struct {
	Attempts      int
	Interval      time.Duration
	Delay         time.Duration
	DelayFunction string
	MaxDelay      time.Duration
	Unlimited     bool
}

// DisconnectStrategy says what happens while a node is unreachable.
type DisconnectStrategy struct {
	LostAfter         time.Duration
	StopOnClientAfter time.Duration
	Replace           bool
	Reconcile         string // keep_original, keep_replacement, best_score, longest_running
}

// EphemeralDisk is the allocation directory's size in MB.
type EphemeralDisk struct {
	Sticky  bool
	Migrate bool
	SizeMB  int
}

// VolumeRequest asks for a volume; Type is host or csi.
type VolumeRequest struct {
	Name           string
	Type           string
	Source         string
	ReadOnly       bool
	Sticky         bool
	AccessMode     string
	AttachmentMode string
	MountOptions   *CSIMountOptions
	PerAlloc       bool
	// Create makes the volume on first use, if none of its name exists.
	Create bool `msg:",omitempty" json:",omitempty"`
	// PluginID and SizeMB are the plugin and size of a CSI volume that Create makes. For an NFS share, set NFS to
	// "server:/export" instead of both. A host volume with SizeMB is a file system image.
	PluginID string `msg:",omitempty" json:",omitempty"`
	SizeMB   int    `msg:",omitempty" json:",omitempty"`
	NFS      string `msg:",omitempty" json:",omitempty"`
	// Parameters go to the plugin that makes the volume. SecretsFrom is the path of a variable with its secrets.
	Parameters  map[string]string `msg:",omitempty" json:",omitempty"`
	SecretsFrom string            `msg:",omitempty" json:",omitempty"`
	// CloneID names the namespace's CSI volume of which the new one is a copy.
	CloneID string `msg:",omitempty" json:",omitempty"`
	// The remaining fields set the VolumePolicy of a host volume.
	Backup          *bool         `msg:",omitempty" json:",omitempty"`
	BeforeBackup    []string      `msg:",omitempty" json:",omitempty"`
	MaxPause        time.Duration `msg:",omitempty" json:",omitempty"`
	Standby         bool          `msg:",omitempty" json:",omitempty"`
	StandbyInterval time.Duration `msg:",omitempty" json:",omitempty"`
	AutoPromote     bool          `msg:",omitempty" json:",omitempty"`
}

// CSIMountOptions are options of a CSI volume's mount.
type CSIMountOptions struct {
	FSType     string
	MountFlags []string
}

// PeriodicConfig launches a job by a cron specification.
type PeriodicConfig struct {
	Enabled         bool
	Spec            string
	Specs           []string
	SpecType        string
	ProhibitOverlap bool
	TimeZone        string
	CatchUp         string // policy for missed launches: last (the default) or skip
}

// ParameterizedJobConfig makes a job a template for dispatches.
type ParameterizedJobConfig struct {
	Payload      string // optional, required, forbidden
	MetaRequired []string
	MetaOptional []string
}

// Consul is the consul block. Steppe's own catalogue takes Consul's place, so the block is accepted only if it
// names no other namespace, cluster or partition.
type Consul struct {
	Namespace string
	Cluster   string
	Partition string
}

// Vault is the vault block. It is accepted with a warning, because templates read secrets from Steppe's variables instead of from Vault.
type Vault struct {
	Policies             []string
	Role                 string
	Namespace            string
	Cluster              string
	Env                  bool
	DisableFile          bool
	ChangeMode           string
	ChangeSignal         string
	AllowTokenExpiration bool
}

// JobSubmission is the source text of a job.
type JobSubmission struct {
	Source        string
	Format        string // hcl2, json
	VariableFlags map[string]string
	Variables     string
}

// JobSummary counts a job's allocations by group.
type JobSummary struct {
	JobID       string
	Namespace   string
	Summary     map[string]TaskGroupSummary
	Children    *JobChildrenSummary
	CreateIndex uint64
	ModifyIndex uint64
}

// TaskGroupSummary counts the allocations of one group.
type TaskGroupSummary struct {
	Queued   int
	Complete int
	Failed   int
	Running  int
	Starting int
	Lost     int
	Unknown  int
}

// JobChildrenSummary counts the children of a periodic or parameterized job.
type JobChildrenSummary struct {
	Pending int64
	Running int64
	Dead    int64
}

// NamespacedID names a job, an allocation or a variable.
type NamespacedID struct {
	ID        string
	Namespace string
}

// Group returns the group of that name, or nil. j may be nil.
func (j *Job) Group(name string) *TaskGroup {
	if j == nil {
		return nil
	}
	for _, g := range j.TaskGroups {
		if g != nil && g.Name == name {
			return g
		}
	}
	return nil
}

// CheckModifyIndex returns an error unless index is the job's JobModifyIndex. Index 0 requires that the job does
// not exist, that is, j is nil.
func (j *Job) CheckModifyIndex(index uint64) error {
	switch {
	case index == 0 && j != nil:
		return Errorf(CodeConflict, "%s 0: job already exists", errtext.JobChanged)
	case index != 0 && j == nil:
		return Errorf(CodeConflict, "%s %d: job does not exist", errtext.JobChanged, index)
	case j != nil && j.JobModifyIndex != index:
		return Errorf(CodeConflict, "%s %d: job exists with conflicting job modify index: %d", errtext.JobChanged, index, j.JobModifyIndex)
	}
	return nil
}
