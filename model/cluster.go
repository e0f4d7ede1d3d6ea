package model

import "time"

// Scheduler algorithms.
const (
	AlgorithmBinpack = "binpack"
	AlgorithmSpread  = "spread"
)

// SchedulerConfiguration holds the cluster-wide settings of the scheduler.
type SchedulerConfiguration struct {
	SchedulerAlgorithm            string
	MemoryOversubscriptionEnabled bool
	RejectJobRegistration         bool
	PauseEvalBroker               bool
	PreemptionConfig              PreemptionConfig
	MassLoss                      MassLossConfig
	Rebalance                     *RebalanceConfig `msg:",omitempty" json:",omitempty"` // nil: off
	CreateIndex                   uint64
	ModifyIndex                   uint64
	// NodeLimitForFeasibilityChecks has no effect, because the scheduler scores every node. It is stored only so that API
	// clients read back the value that they set.
	NodeLimitForFeasibilityChecks uint `msg:",omitempty" json:",omitempty"`
	// RestoreHold is set when the state was restored from another cluster's snapshot. Until an operator releases
	// it, the servers start nothing and mark nothing as lost.
	RestoreHold bool `msg:",omitempty" json:",omitempty"`
}

// SnapshotHoldText explains SchedulerConfiguration.RestoreHold to operators.
const SnapshotHoldText = "scheduling is on hold, because the state was restored from a snapshot of another cluster: " +
	"nothing is placed, launched or given up until you run: steppe operator snapshot resume"

// MassLossConfig configures the mass-loss brake, which slows the replacement of allocations when many nodes vanish
// together. A zero field means the default; see BrakeSettings.
type MassLossConfig struct {
	Threshold  float64 // fraction of nodes (up to 1) that must vanish to start rate limiting
	MinNodes   int     // minimum number of vanished nodes
	Rate       int     // nodes marked down per minute while engaged; negative for none
	ReleasedAt int64   // when an operator last lifted the rate limit, in unix ns
}

// RebalanceConfig controls the moving of running services to better nodes. A zero field means the default; see
// WithDefaults.
type RebalanceConfig struct {
	Enabled  bool
	MaxMoves int     // limit on moves per minute, and on concurrent moves
	MinGain  float64 // minimum score improvement that justifies a move
}

// PreemptionConfig says which job types may preempt.
type PreemptionConfig struct {
	SystemSchedulerEnabled   bool
	SysBatchSchedulerEnabled bool
	BatchSchedulerEnabled    bool
	ServiceSchedulerEnabled  bool
}

// AutopilotConfiguration holds the settings of autopilot, which promotes healthy servers and removes dead ones.
type AutopilotConfiguration struct {
	CleanupDeadServers      bool
	LastContactThreshold    time.Duration
	MaxTrailingLogs         uint64
	MinQuorum               uint
	ServerStabilizationTime time.Duration
	EnableRedundancyZones   bool
	DisableUpgradeMigration bool
	EnableCustomUpgrades    bool
	CreateIndex             uint64
	ModifyIndex             uint64
}

// ClusterMetadata identifies the cluster for its whole life.
type ClusterMetadata struct {
	ClusterID  string
	CreateTime int64
}

// The algorithms of signing keys.
const (
	SigningEdDSA = "EdDSA"
	SigningRS256 = "RS256"
)

// SigningKey signs workload identities. The state holds Private sealed
// with a key that only servers have.
type SigningKey struct {
	KeyID       string
	Algorithm   string
	Public      []byte // the Ed25519 key, or the modulus of an RSA key with the exponent 65537
	Private     []byte `json:"-"` // the Ed25519 key, or PKCS #1
	State       string // active, inactive
	CreateTime  int64
	CreateIndex uint64
	ModifyIndex uint64
}

// Event is one message of the event stream.
type Event struct {
	Topic      string
	Type       string
	Key        string
	Namespace  string
	FilterKeys []string
	Index      uint64
	Payload    map[string]any
}

// Event topics.
const (
	TopicDeployment = "Deployment"
	TopicEvaluation = "Evaluation"
	TopicAllocation = "Allocation"
	TopicJob        = "Job"
	TopicNode       = "Node"
	TopicNodePool   = "NodePool"
	TopicService    = "Service"
	TopicAll        = "*"
)
