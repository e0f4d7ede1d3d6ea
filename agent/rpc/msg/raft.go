package msg

import (
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
)

// RaftStats returns a server's position in the Raft log. The leader's autopilot calls it.
var RaftStats = rpc.Method[Empty, RaftStatsResponse]{Name: "Status.Raft", Idempotent: true, Inside: true, Needs: rpc.ServerOnly}

// RaftStatsResponse is a server's position in the Raft log.
type RaftStatsResponse struct {
	State        string
	Term         uint64
	LastIndex    uint64
	LastTerm     uint64
	CommitIndex  uint64
	AppliedIndex uint64
	LastContact  time.Duration // time since contact with the leader; negative if never
	Snapshot     uint64
	Disk         string // describes a problem with its disk, if any
}

// ServerHealth is autopilot's view of one server. Durations in ns, times in unix ns.
type ServerHealth struct {
	ID          string
	Name        string
	Address     string
	SerfStatus  string
	Version     string
	Leader      bool
	LastContact int64
	LastTerm    uint64
	LastIndex   uint64
	Healthy     bool
	Voter       bool
	StableSince int64
	Zone        string
	Upgrade     string // the version label that the operator set for upgrade migrations
	NonVoter    bool   // configured never to become a voter
	Disk        string // describes a disk problem, if any
}

// ServersHealthResponse is autopilot's view of all servers.
type ServersHealthResponse struct {
	QueryMeta
	Healthy          bool
	FailureTolerance int
	Optimistic       int
	Servers          []*ServerHealth
	Zones            map[string]*ZoneHealth // nil while zones are off
	Upgrade          *UpgradeHealth         // nil when there is nothing to migrate
}

// ZoneHealth is the status of a redundancy zone.
type ZoneHealth struct {
	Servers, Voters  []string
	FailureTolerance int
}

// UpgradeVersions groups server IDs by their role in an upgrade migration.
type UpgradeVersions struct {
	TargetVoters, TargetNonVoters, OtherVoters, OtherNonVoters []string
}

// UpgradeHealth is the status of a migration to a newer version.
type UpgradeHealth struct {
	Status                        string
	TargetVersion                 string
	All                           UpgradeVersions
	TargetReplicas, OtherReplicas []string
	Zones                         map[string]*UpgradeVersions
}

// FeaturesResponse reports the cluster's feature level (the version of the data that all servers have agreed to write), as one server sees it.
type FeaturesResponse struct {
	QueryMeta
	Active      int
	ActivatedAt int64 // unix ns
	Understands int   // the highest level that the answering server supports
	Possible    int   // the highest level that all relevant servers support
	Lacking     []string
	Held        []string // servers that are on trial, or configured for manual activation
	Obstacles   []string // what an operator must change before the migration
	Servers     []*FeatureServer
}

// Due reports whether the leader is about to activate the level Possible.
func (r *FeaturesResponse) Due() bool {
	return r.Possible > r.Active && len(r.Held)+len(r.Obstacles) == 0
}

// FeatureServer is the feature level that one server supports.
type FeatureServer struct {
	ID          string
	Name        string
	Understands int // the highest feature level that the server supports; 0 if unknown
	Status      string
	Member      bool
	Holds       bool
}

// FeatureActivateRequest activates a feature level; 0 means the newest.
type FeatureActivateRequest struct {
	WriteOptions
	Level int
}

// FeatureActivateResponse tells which level is active.
type FeatureActivateResponse struct {
	WriteMeta
	Level int
}

// FeatureLowerRequest takes the cluster back to the feature level of the previous release.
type FeatureLowerRequest struct {
	WriteOptions
	DryRun bool
}

// FeatureLowerResponse says what the way back loses, and which protection ends. Both are empty if the level is low already.
type FeatureLowerResponse struct {
	WriteMeta
	Level        int
	Drops, Opens []string
	// Unready names the servers on whose data the previous release cannot start yet, each with the cause.
	Unready []string
}

// FeatureForget has a server replace its log by a snapshot, up to the index at which the feature level was lowered.
var FeatureForget = rpc.Method[WriteMeta, Empty]{Name: "Operator.FeatureForget", Idempotent: true, Inside: true, Needs: rpc.ServerOnly}

// StateHash returns a digest of the answering server's state. Servers that have applied the log up to the same
// index have the same digest.
var StateHash = rpc.Method[StatusRequest, StateHashResponse]{Name: "Operator.StateHash", Idempotent: true, Needs: operatorRead}

// StateHashResponse is one server's state at one index.
type StateHashResponse struct {
	ServerID string
	Index    uint64
	Hash     string // SHA-256 in hexadecimal digits
}
