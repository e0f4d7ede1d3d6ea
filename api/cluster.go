package api

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/loss"
)

// Allocations is the API for allocations.
type Allocations struct{ c *Client }

// Allocations returns the API for allocations.
func (c *Client) Allocations() Allocations { return Allocations{c} }

// List lists allocations.
func (a Allocations) List(ctx context.Context, q *Query) ([]*model.AllocListStub, Meta, error) {
	return get[[]*model.AllocListStub](ctx, a.c, "/v1/allocations", q)
}

// Get reads an allocation with its job.
func (a Allocations) Get(ctx context.Context, id string, q *Query) (*model.Allocation, Meta, error) {
	return getObject[model.Allocation](ctx, a.c, "/v1/allocation/"+esc(id), q)
}

// Stop stops an allocation; another is placed. It returns the evaluation's id.
func (a Allocations) Stop(ctx context.Context, id string, noShutdownDelay bool) (string, error) {
	var out struct{ EvalID string }
	_, err := a.c.Put(ctx, "/v1/allocation/"+esc(id)+"/stop", params("no_shutdown_delay", boolText(noShutdownDelay)), nil, &out)
	return out.EvalID, err
}

// Restart restarts one task, or all tasks, in place. An empty task name means the tasks that are currently running.
func (a Allocations) Restart(ctx context.Context, id, task string, all bool) error {
	return a.c.write(ctx, "/v1/client/allocation/"+esc(id)+"/restart", nil, map[string]any{"TaskName": task, "AllTasks": all})
}

// Signal signals a task ("" = all).
func (a Allocations) Signal(ctx context.Context, id, task, signal string) error {
	return a.c.write(ctx, "/v1/client/allocation/"+esc(id)+"/signal", nil, map[string]string{"Task": task, "Signal": signal})
}

// Usage is the resource usage of a task or a whole allocation, in bytes, percent and MHz.
type Usage struct {
	MemoryStats *struct {
		RSS, Cache, Swap, Usage, MaxUsage uint64
		Measured                          []string
	}
	CpuStats *struct {
		SystemMode, UserMode, TotalTicks, Percent float64
		ThrottledPeriods, ThrottledTime           uint64
	}
}

// AllocUsage is an allocation's usage by task.
type AllocUsage struct {
	ResourceUsage *Usage
	Tasks         map[string]*struct {
		ResourceUsage *Usage
		Pids          map[string]*Usage
	}
}

// Stats reads an allocation's resource usage.
func (a Allocations) Stats(ctx context.Context, id string) (*AllocUsage, error) {
	return withoutMeta(getObject[AllocUsage](ctx, a.c, "/v1/client/allocation/"+esc(id)+"/stats", nil))
}

// FileInfo describes a file of an allocation.
type FileInfo struct {
	Name        string
	IsDir       bool
	Size        int64
	FileMode    string
	ModTime     time.Time
	ContentType string
}

// ListFiles lists a directory of an allocation.
func (a Allocations) ListFiles(ctx context.Context, id, path string) ([]FileInfo, error) {
	return withoutMeta(get[[]FileInfo](ctx, a.c, "/v1/client/fs/ls/"+esc(id), params("path", path)))
}

// StatFile describes a file of an allocation.
func (a Allocations) StatFile(ctx context.Context, id, path string) (FileInfo, error) {
	return withoutMeta(get[FileInfo](ctx, a.c, "/v1/client/fs/stat/"+esc(id), params("path", path)))
}

// ReadFile opens a file of an allocation; the caller closes it.
func (a Allocations) ReadFile(ctx context.Context, id, path string) (io.ReadCloser, error) {
	return a.c.Stream(ctx, "/v1/client/fs/cat/"+esc(id), params("path", path))
}

// ReadFileAt opens a part of a file of an allocation, of at most limit bytes; the
// caller closes it.
func (a Allocations) ReadFileAt(ctx context.Context, id, path string, offset, limit int64) (io.ReadCloser, error) {
	return a.c.Stream(ctx, "/v1/client/fs/readat/"+esc(id), params(
		"path", path, "offset", strconv.FormatInt(offset, 10), "limit", strconv.FormatInt(limit, 10)))
}

// FollowFile streams a file of an allocation as it grows; the caller closes it.
func (a Allocations) FollowFile(ctx context.Context, id, path, origin string, offset int64) (io.ReadCloser, error) {
	return a.c.Stream(ctx, "/v1/client/fs/stream/"+esc(id), params("path", path, "origin", origin, "offset", strconv.FormatInt(offset, 10), "plain", "true"))
}

// Logs selects the part of a task's log to read.
type Logs struct {
	Task   string
	Stderr bool
	Follow bool
	// FromEnd counts Offset backwards from the end.
	FromEnd bool
	Offset  int64
}

// Logs streams a task's log as raw text; the caller closes it.
func (a Allocations) Logs(ctx context.Context, id string, l Logs) (io.ReadCloser, error) {
	kind, origin := "stdout", "start"
	if l.Stderr {
		kind = "stderr"
	}
	if l.FromEnd {
		origin = "end"
	}
	return a.c.Stream(ctx, "/v1/client/fs/logs/"+esc(id), params(
		"task", l.Task, "type", kind, "follow", boolText(l.Follow), "origin", origin,
		"offset", strconv.FormatInt(l.Offset, 10), "plain", "true"))
}

// Nodes is the API for nodes.
type Nodes struct{ c *Client }

// Nodes returns the API for nodes.
func (c *Client) Nodes() Nodes { return Nodes{c} }

// List lists nodes.
func (n Nodes) List(ctx context.Context, q *Query) ([]*model.NodeListStub, Meta, error) {
	return get[[]*model.NodeListStub](ctx, n.c, "/v1/nodes", q)
}

// Get reads a node.
func (n Nodes) Get(ctx context.Context, id string, q *Query) (*model.Node, Meta, error) {
	return getObject[model.Node](ctx, n.c, "/v1/node/"+esc(id), q)
}

// Allocations lists a node's allocations as full objects, not stubs.
func (n Nodes) Allocations(ctx context.Context, id string, q *Query) ([]*model.Allocation, Meta, error) {
	return get[[]*model.Allocation](ctx, n.c, "/v1/node/"+esc(id)+"/allocations", q)
}

// SetEligibility opens or closes a node for new work.
func (n Nodes) SetEligibility(ctx context.Context, id string, eligible bool) error {
	e := model.NodeIneligible
	if eligible {
		e = model.NodeEligible
	}
	return n.c.write(ctx, "/v1/node/"+esc(id)+"/eligibility", nil, map[string]string{"NodeID": id, "Eligibility": e})
}

// DrainOptions say how a node is drained.
type DrainOptions struct {
	// DrainSpec is nil to cancel a drain. MarkEligible then makes the node eligible for new work.
	DrainSpec    *model.DrainSpec
	MarkEligible bool
	// Meta is stored with the drain.
	Meta map[string]string
	// AcceptLoss goes on although a database loses unlogged tables or logical slots in the switch to its replica.
	AcceptLoss bool `json:",omitempty"`
}

// Drain starts or cancels the drain of a node.
func (n Nodes) Drain(ctx context.Context, id string, o DrainOptions) error {
	return n.c.write(ctx, "/v1/node/"+esc(id)+"/drain", nil, o)
}

// NodeUsage is a machine's resource usage: bytes, and percent of each core.
type NodeUsage struct {
	Memory struct{ Total, Used uint64 }
	CPU    []struct {
		CPU          string
		TotalPercent float64
	}
}

// Stats reads the resource usage of a node's machine.
func (n Nodes) Stats(ctx context.Context, id string) (*NodeUsage, error) {
	return withoutMeta(getObject[NodeUsage](ctx, n.c, "/v1/client/stats", params("node_id", id)))
}

// NodeMeta is a node's metadata: the effective values, those set at run time (where nil hides a configured key),
// and those from the agent's configuration.
type NodeMeta struct {
	Meta    map[string]string
	Dynamic map[string]*string
	Static  map[string]string
}

// Meta reads a node's metadata. An empty id means the node of the answering agent.
func (n Nodes) Meta(ctx context.Context, id string) (*NodeMeta, error) {
	return withoutMeta(getObject[NodeMeta](ctx, n.c, "/v1/client/metadata", params("node_id", id)))
}

// SetMeta sets metadata of a node, and takes away the keys whose value is nil.
func (n Nodes) SetMeta(ctx context.Context, id string, change map[string]*string) (*NodeMeta, error) {
	return put[NodeMeta](ctx, n.c, "/v1/client/metadata", nil, map[string]any{"NodeID": id, "Meta": change})
}

// Purge forgets a node.
func (n Nodes) Purge(ctx context.Context, id string) error {
	return n.c.write(ctx, "/v1/node/"+esc(id)+"/purge", nil, nil)
}

// Lost removes a machine that is gone for good and brings its data back, or in a dry run only says how. machine is a name or an ID.
func (n Nodes) Lost(ctx context.Context, machine string, r *loss.Request) (*loss.Plan, error) {
	return put[loss.Plan](ctx, n.c, "/v1/node/"+esc(machine)+"/lost", nil, r)
}

// Evaluations is the API for evaluations.
type Evaluations struct{ c *Client }

// Evaluations returns the API for evaluations.
func (c *Client) Evaluations() Evaluations { return Evaluations{c} }

// List lists evaluations.
func (e Evaluations) List(ctx context.Context, q *Query) ([]*model.Evaluation, Meta, error) {
	return get[[]*model.Evaluation](ctx, e.c, "/v1/evaluations", q)
}

// Get reads an evaluation. Set related=true in q.Params to include related evaluations.
func (e Evaluations) Get(ctx context.Context, id string, q *Query) (*model.Evaluation, Meta, error) {
	return getObject[model.Evaluation](ctx, e.c, "/v1/evaluation/"+esc(id), q)
}

// Allocations lists the allocations that an evaluation placed.
func (e Evaluations) Allocations(ctx context.Context, id string, q *Query) ([]*model.AllocListStub, Meta, error) {
	return get[[]*model.AllocListStub](ctx, e.c, "/v1/evaluation/"+esc(id)+"/allocations", q)
}

// Cluster is the API for the region and its agents.
type Cluster struct{ c *Client }

// Cluster returns the API for the region and its agents.
func (c *Client) Cluster() Cluster { return Cluster{c} }

// Member is one agent.
type Member struct {
	Name   string
	Addr   string
	Port   int
	Tags   map[string]string
	Status string
}

// Members lists the region's agents, and the servers of all other regions.
func (c Cluster) Members(ctx context.Context) ([]Member, error) {
	var out struct{ Members []Member }
	_, err := c.c.Get(ctx, "/v1/agent/members", nil, &out)
	return out.Members, err
}

// Regions lists the federated regions.
func (c Cluster) Regions(ctx context.Context) ([]string, error) {
	return withoutMeta(get[[]string](ctx, c.c, "/v1/regions", nil))
}

// Leader returns the leader's RPC address.
func (c Cluster) Leader(ctx context.Context) (string, error) {
	return withoutMeta(get[string](ctx, c.c, "/v1/status/leader", nil))
}

// Self describes the agent: config, member, stats.
func (c Cluster) Self(ctx context.Context) (map[string]any, error) {
	return withoutMeta(get[map[string]any](ctx, c.c, "/v1/agent/self", nil))
}

// Join makes the agent join other agents of its region, and returns how many of them answered.
func (c Cluster) Join(ctx context.Context, addrs ...string) (int, error) {
	return c.join(ctx, url.Values{"address": addrs})
}

// JoinWAN makes the agent, which must be a server, federate with servers of other regions. It returns how many of
// them answered.
func (c Cluster) JoinWAN(ctx context.Context, addrs ...string) (int, error) {
	return c.join(ctx, url.Values{"address": addrs, "wan": {"true"}})
}

func (c Cluster) join(ctx context.Context, v url.Values) (int, error) {
	path := "/v1/agent/join?" + v.Encode()
	var out struct {
		NumJoined int    `json:"num_joined"`
		Error     string `json:"error"`
	}
	if _, err := c.c.Put(ctx, path, nil, nil, &out); err != nil {
		return 0, err
	}
	if out.Error != "" {
		return out.NumJoined, model.Errorf(model.CodeUnavailable, "%s", out.Error)
	}
	return out.NumJoined, nil
}

// Servers returns the RPC addresses of the servers that the agent knows.
func (c Cluster) Servers(ctx context.Context) ([]string, error) {
	return withoutMeta(get[[]string](ctx, c.c, "/v1/agent/servers", nil))
}

// SetServers makes the agent join the servers at the given addresses.
func (c Cluster) SetServers(ctx context.Context, addrs ...string) error {
	return c.c.write(ctx, "/v1/agent/servers?"+url.Values{"address": addrs}.Encode(), nil, nil)
}

// ForceLeave makes a failed member count as left.
func (c Cluster) ForceLeave(ctx context.Context, name string) error {
	return c.c.write(ctx, "/v1/agent/force-leave", params("node", name, "strict", "true"), nil)
}

// Leave makes the agent leave the cluster permanently and exit.
func (c Cluster) Leave(ctx context.Context) error {
	return c.c.write(ctx, "/v1/agent/leave", nil, nil)
}

// RaftServer is one server of the raft configuration.
type RaftServer struct {
	ID, Node, Address string
	Leader, Voter     bool
	RaftProtocol      string
}

// RaftConfiguration lists the raft servers.
func (c Cluster) RaftConfiguration(ctx context.Context, q *Query) ([]RaftServer, error) {
	var out struct{ Servers []RaftServer }
	_, err := c.c.Get(ctx, "/v1/operator/raft/configuration", q, &out)
	return out.Servers, err
}

// RemovePeer removes a raft server by id or address.
func (c Cluster) RemovePeer(ctx context.Context, id, address string) error {
	_, err := c.c.Delete(ctx, "/v1/operator/raft/peer", params("id", id, "address", address), nil)
	return err
}

// TransferLeadership hands leadership to a server by id or address ("" = any).
func (c Cluster) TransferLeadership(ctx context.Context, id, address string) error {
	return c.c.write(ctx, "/v1/operator/raft/transfer-leadership", params("id", id, "address", address), nil)
}

// SchedulerConfig reads the scheduler configuration.
func (c Cluster) SchedulerConfig(ctx context.Context) (*model.SchedulerConfiguration, Meta, error) {
	var out struct{ SchedulerConfig *model.SchedulerConfiguration }
	m, err := c.c.Get(ctx, "/v1/operator/scheduler/configuration", nil, &out)
	return out.SchedulerConfig, m, err
}

// SetSchedulerConfig updates the scheduler configuration. If cas is not nil, it must equal the current
// ModifyIndex.
func (c Cluster) SetSchedulerConfig(ctx context.Context, conf *model.SchedulerConfiguration, cas *uint64) (bool, error) {
	var q *Query
	if cas != nil {
		q = params("cas", strconv.FormatUint(*cas, 10))
	}
	var out struct{ Updated bool }
	_, err := c.c.Put(ctx, "/v1/operator/scheduler/configuration", q, conf, &out)
	return out.Updated, err
}

// Brake is the state of the mass-loss brake, which delays rescheduling when many nodes vanish at once.
// model.MassLossConfig has its settings. A time of 0 means never.
type Brake struct {
	Engaged bool
	Alarm   string // a description for operators; "" while the brake is off
	Since   int64  // unix s
	Held    []struct {
		ID, Name string
		Since    int64
	}
	Nodes      int // number of nodes that are not down
	Threshold  float64
	MinNodes   int
	Rate       int   // nodes marked down per minute; negative means none
	ReleasedAt int64 // unix ns
	// ReleasedUntil is the time, in unix ns, until which the brake cannot engage again after the release at ReleasedAt.
	ReleasedUntil int64
}

// Brake reads the state of the mass-loss brake, which delays rescheduling when many nodes vanish at once.
func (c Cluster) Brake(ctx context.Context) (*Brake, error) {
	return withoutMeta(getObject[Brake](ctx, c.c, "/v1/operator/brake", nil))
}

// ReleaseBrake immediately marks as down the vanished nodes whose rescheduling the mass-loss brake is delaying. It fails if there are none.
func (c Cluster) ReleaseBrake(ctx context.Context) error {
	return c.c.write(ctx, "/v1/operator/brake/release", nil, nil)
}

// StateHash is the digest of one server's state at an index. Servers that have applied the same log have the same digest.
type StateHash struct {
	ServerID string
	Index    uint64
	Hash     string
}

// StateHash reads the digest of the state of the server that is asked. It reads
// all of the state: seconds for a million allocations.
func (c Cluster) StateHash(ctx context.Context) (*StateHash, error) {
	return withoutMeta(getObject[StateHash](ctx, c.c, "/v1/operator/state-hash", nil))
}

// SaveSnapshot streams the state's archive; the caller closes it.
func (c Cluster) SaveSnapshot(ctx context.Context, stale bool) (io.ReadCloser, error) {
	return c.c.Stream(ctx, "/v1/operator/snapshot", &Query{Stale: stale})
}

// RestoreSnapshot replaces the state by an archive's.
func (c Cluster) RestoreSnapshot(ctx context.Context, archive io.Reader) error {
	return c.RestoreSnapshotWithKey(ctx, archive, "")
}

// VerifySnapshot checks an archive as RestoreSnapshot does, and changes nothing.
func (c Cluster) VerifySnapshot(ctx context.Context, archive io.Reader) error {
	return c.VerifySnapshotWithKey(ctx, archive, "")
}

func (c Cluster) upload(ctx context.Context, path string, archive io.Reader, key string) error {
	resp, err := c.c.Do(ctx, http.MethodPut, path, &Query{Header: http.Header{VariableKeyHeader: {key}}}, archive)
	if err != nil {
		return err
	}
	return resp.Body.Close()
}

// GC runs the servers' garbage collection now.
func (c Cluster) GC(ctx context.Context) error {
	return c.c.write(ctx, "/v1/system/gc", nil, nil)
}

// Search finds ids by prefix. The search context names the kind of object to search, or is "all" for every kind.
func (c Cluster) Search(ctx context.Context, prefix, context string) (map[string][]string, error) {
	var out struct{ Matches map[string][]string }
	_, err := c.c.Put(ctx, "/v1/search", nil, map[string]string{"Prefix": prefix, "Context": context}, &out)
	return out.Matches, err
}

// Monitor streams the agent's log; the caller closes it.
func (c Cluster) Monitor(ctx context.Context, level string, asJSON bool) (io.ReadCloser, error) {
	return c.c.Stream(ctx, "/v1/agent/monitor", params("log_level", level, "log_json", boolText(asJSON), "plain", "true"))
}

// Events streams changes as JSON lines, from index on (0 = all that is kept);
// topics are "Topic:key". The caller closes it.
func (c Cluster) Events(ctx context.Context, index uint64, topics ...string) (io.ReadCloser, error) {
	path := "/v1/event/stream?index=" + strconv.FormatUint(index, 10)
	for _, t := range topics {
		path += "&topic=" + esc(t)
	}
	return c.c.Stream(ctx, path, nil)
}
