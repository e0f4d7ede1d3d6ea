package msg

import (
	"slices"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/trash"
)

// AllocListRequest lists allocations of a namespace, a job, a node or an evaluation
// (the first of JobID, NodeID, EvalID that is set).
type AllocListRequest struct {
	QueryOptions
	JobID      string
	AllVersion bool // with JobID: include allocations of earlier jobs with the same ID
	NodeID     string
	EvalID     string
	Resources  bool
	TaskStates bool
	Reach      bool
	Programs   bool

	DeploymentID string
}

// AllocListResponse is one page of stubs.
type AllocListResponse struct {
	QueryMeta
	Allocs []*model.AllocListStub
}

// AllocsResponse carries whole allocations (those of a node).
type AllocsResponse struct {
	QueryMeta
	Allocs []*model.Allocation
	Jobs   JobsOfAllocs `msg:",omitempty"`
}

// IDQuery reads one thing by its id.
type IDQuery struct {
	QueryOptions
	ID      string
	Related bool
}

// VariableListRequest lists variables.
type VariableListRequest struct {
	QueryOptions
	// Projects adds the items of the records of Compose projects, as far as the caller may read those.
	Projects bool
}

// Needs implements rpc.Varying: the audit log records who has read any value.
func (r *VariableListRequest) Needs(usual rpc.Needs) rpc.Needs {
	if r.Projects {
		return usual.Audited()
	}
	return usual
}

// AllocResponse carries an allocation or nil.
type AllocResponse struct {
	QueryMeta
	Alloc *model.Allocation
	Jobs  JobsOfAllocs `msg:",omitempty"`
}

// JobsOfAllocs holds the job versions of a response's allocations, each once. It is needed because an allocation is encoded without its job.
type JobsOfAllocs []*model.Job

// JobsOf collects the jobs of allocations, which may be nil.
func JobsOf(allocs ...*model.Allocation) (jobs JobsOfAllocs) {
	for _, a := range allocs {
		if a != nil && a.Job != nil && !slices.Contains(jobs, a.Job) {
			jobs = append(jobs, a.Job)
		}
	}
	return jobs
}

// Attach returns a copy of an allocation with its Job field restored.
func (jobs JobsOfAllocs) Attach(a *model.Allocation) *model.Allocation {
	whole := *a
	for _, job := range jobs {
		if whole.Job == nil && job.Namespace == a.Namespace && job.ID == a.JobID && job.Version == a.JobVersion {
			whole.Job = job
		}
	}
	return &whole
}

// AllocStopRequest stops an allocation and has another one placed.
type AllocStopRequest struct {
	WriteOptions
	AllocID         string
	NoShutdownDelay bool
	Reschedule      bool
}

// EvalIDResponse names the evaluation a write created.
type EvalIDResponse struct {
	WriteMeta
	EvalID string
}

// EvalListRequest lists evaluations.
type EvalListRequest struct {
	QueryOptions
	Status string
	JobID  string
}

// EvalListResponse is one page of evaluations.
type EvalListResponse struct {
	QueryMeta
	Evals []*model.Evaluation
}

// EvalResponse carries an evaluation or nil.
type EvalResponse struct {
	QueryMeta
	Eval *model.Evaluation
	// Related carries the evaluation's RelatedEvals, which its own encoding omits.
	Related []*model.EvaluationStub `msg:",omitempty"`
}

// CountResponse is a number of things.
type CountResponse struct {
	QueryMeta
	Count int
}

// NodeListRequest lists nodes.
type NodeListRequest struct {
	QueryOptions
	Pool       string
	Resources  bool
	Attributes bool
}

// NodeListResponse is one page of nodes.
type NodeListResponse struct {
	QueryMeta
	Nodes []*model.NodeListStub
}

// NodeResponse carries a node or nil.
type NodeResponse struct {
	QueryMeta
	Node *model.Node
}

// NodeDrainRequest begins a drain, or calls it off (Spec nil).
type NodeDrainRequest struct {
	WriteOptions
	NodeID       string
	Spec         *model.DrainSpec
	MarkEligible bool
	Meta         map[string]string
	// AcceptLoss goes on although a database on the node loses something in the switch to its replica.
	AcceptLoss bool
}

// NodeEligibilityRequest opens or closes a node for new work.
type NodeEligibilityRequest struct {
	WriteOptions
	NodeID      string
	Eligibility string
}

// NodeWriteRequest purges a node, or has its jobs evaluated.
type NodeWriteRequest struct {
	WriteOptions
	NodeID string
}

// NodeWriteResponse names the evaluations a node's change created.
type NodeWriteResponse struct {
	WriteMeta
	EvalIDs         []string
	EvalCreateIndex uint64
	NodeModifyIndex uint64
}

// StatusRequest asks about the cluster's servers.
type StatusRequest struct{ QueryOptions }

// StringResponse is one text (the leader's address).
type StringResponse struct {
	QueryMeta
	Value string
}

// StringsResponse is a list (peers, regions).
type StringsResponse struct {
	QueryMeta
	Values []string
}

// Member is one agent as a member of gossip, in the shape that clients of serf
// read.
type Member struct {
	Name   string // "<name>.<region>"
	Addr   string
	Port   int
	Tags   map[string]string
	Status string
}

// Region returns the member's region.
func (m *Member) Region() string { return m.Tags["region"] }

// MembersResponse lists the agents of the answering server's region, and the
// servers of all others.
type MembersResponse struct {
	QueryMeta
	Members []*Member
}

// RaftServer is one voter or non-voter.
type RaftServer struct {
	ID           string
	Node         string
	Address      string
	Leader       bool
	Voter        bool
	RaftProtocol string
}

// RaftConfigurationResponse is the raft configuration.
type RaftConfigurationResponse struct {
	QueryMeta
	Servers []*RaftServer
	Index   uint64
}

// RaftPeerRequest names a raft server by id or address.
type RaftPeerRequest struct {
	WriteOptions
	ID      string
	Address string
	Leaving bool // set when the server removes itself because it is shutting down
}

// SchedulerConfigResponse carries the scheduler configuration.
type SchedulerConfigResponse struct {
	QueryMeta
	Config *model.SchedulerConfiguration
}

// SchedulerConfigRequest sets the scheduler configuration. With CAS, it does so only if ModifyIndex matches.
type SchedulerConfigRequest struct {
	WriteOptions
	Config model.SchedulerConfiguration
	CAS    bool
}

// BrakeResponse carries the status of the mass-loss brake, which keeps the cluster from marking many lost nodes down at once.
type BrakeResponse struct {
	QueryMeta
	Brake BrakeStatus
}

// BrakeStatus is the state of the mass-loss brake, which slows the marking of nodes as down when many become unreachable at
// once. Held lists the unreachable nodes that it is holding back. A time of 0 means never.
type BrakeStatus struct {
	Engaged    bool
	Alarm      string // a message for operators; "" unless marking nodes as down is being slowed
	Since      int64  // unix s
	Held       []*BrakeNode
	Nodes      int // the number of nodes that are not down
	Threshold  float64
	MinNodes   int
	Rate       int   // nodes marked down per minute; none if negative
	ReleasedAt int64 // unix ns
	// ReleasedUntil is when an operator's override expires, in Unix nanoseconds. Until then, unreachable nodes are marked down
	// at the normal speed.
	ReleasedUntil int64
}

// BrakeNode is a lost node that the mass-loss brake keeps from being marked down.
type BrakeNode struct {
	ID    string
	Name  string
	Since int64 // unix s
}

// BrakeReleaseRequest lifts one of two safeguards: the slowdown in marking nodes as down after many were lost at once, or the
// scheduling pause that follows a snapshot restore.
type BrakeReleaseRequest struct{ WriteOptions }

// CASResponse tells whether a check-and-set write was done.
type CASResponse struct {
	WriteMeta
	Updated bool
}

// AutopilotConfigResponse carries the autopilot configuration.
type AutopilotConfigResponse struct {
	QueryMeta
	Config *model.AutopilotConfiguration
}

// AutopilotConfigRequest sets the autopilot configuration.
type AutopilotConfigRequest struct {
	WriteOptions
	Config model.AutopilotConfiguration
	CAS    bool
}

// Chunk is a piece of a byte stream, such as a snapshot. A non-empty Err ends the stream with that error message.
type Chunk struct {
	Data []byte
	Err  string
	Done bool
	// VariableKey is the key that decrypts the variables in an uploaded snapshot, or "none". It is set only in the first chunk.
	VariableKey string `msg:",omitempty"`
	// Take, in the first chunk for SnapshotTake, names the item to restore from the archive.
	Take *trash.Ref `msg:",omitempty"`
	// MergeNamespaces, in the first chunk, is that of fsm.Rewind.
	MergeNamespaces bool `msg:",omitempty"`
	// OpenRoutes, in the first chunk, lets the restore open addresses that are guarded now.
	OpenRoutes bool `msg:",omitempty"`
}

// SystemGCRequest garbage-collects all finished objects now, regardless of their age.
type SystemGCRequest struct{ WriteOptions }

// SearchRequest finds IDs by prefix or, with Fuzzy, names by substring.
type SearchRequest struct {
	QueryOptions
	Text    string
	Context string // jobs, evals, allocs, nodes, deployments, node_pools, namespaces, all
	Fuzzy   bool
}

// SearchMatch is one match of a fuzzy search.
type SearchMatch struct {
	ID    string
	Scope []string
}

// SearchResponse holds matches by context; at most SearchLimit for each.
type SearchResponse struct {
	QueryMeta
	Matches     map[string][]SearchMatch
	Truncations map[string]bool
}

// SearchLimit limits the matches for each object type (jobs, nodes and so on), since a longer list would not help a user.
const SearchLimit = 20

// EventStreamRequest subscribes to changes after Index (0 = all that is kept).
// Topics maps a topic ("*" = all) to keys ("*" = all).
type EventStreamRequest struct {
	QueryOptions
	Index  uint64
	Topics map[string][]string
	// NoPayload omits the changed objects from the events, for subscribers that only need to know that something has changed.
	NoPayload bool `msg:",omitempty"`
}

// EventBatch is the events of one log index, already encoded as the JSON the API
// sends; an empty one is a heartbeat.
type EventBatch struct {
	Index uint64
	JSON  []byte
	Err   string
}

// SigningKeysResponse carries the cluster's public signing keys.
type SigningKeysResponse struct {
	QueryMeta
	Keys []*model.SigningKey
}

// DeploymentsResponse lists deployments.
type DeploymentsResponse struct {
	QueryMeta
	Deployments []*model.Deployment
}
