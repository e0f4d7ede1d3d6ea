package query

import (
	"context"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/consensus"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/security/secrets"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/trash"
)

// Consensus is the part of the Raft host that queries need.
type Consensus interface {
	ReadIndex(ctx context.Context) (uint64, error)
	Leadership() consensus.Leadership
	// LastContact is how long ago this follower heard from the leader.
	LastContact() time.Duration
}

// Config is what Queries need. All fields but Leaderless and Past are required.
type Config struct {
	Store     *state.Store
	Consensus Consensus
	Secrets   *secrets.Handlers
	// Leaderless, if set, returns the state for stale reads while no leader is known, and nil otherwise.
	Leaderless func() *state.Snapshot
	// TrashRetention is how long a deleted item stays in the trash.
	TrashRetention time.Duration
	// PartsOf, if set, returns the items in the trash that belong to a deleted app.
	PartsOf func(snap *state.Snapshot, app *trash.Item) (parts []*trash.Item, lost []string)
	// Past is set if Store has the state of that time. Only the methods of AnswersPast may be called then, and need no Secrets.
	Past time.Time
	// Present has the current state, if Store does not.
	Present *state.Store
}

// Queries holds the read handlers.
type Queries struct{ cfg Config }

// New makes the handlers.
func New(cfg Config) *Queries { return &Queries{cfg: cfg} }

// Register adds the handlers to srv.
func (q *Queries) Register(srv *rpc.Server) {
	q.registerApps(srv)
	q.registerServices(srv)
	rpc.Handle(srv, msg.JobGet, q.jobGet)
	rpc.Handle(srv, msg.JobList, q.jobList)
	rpc.Handle(srv, msg.JobStatuses, q.jobStatuses)
	rpc.Handle(srv, msg.JobVersions, q.jobVersions)
	rpc.Handle(srv, msg.JobSummary, q.jobSummary)
	rpc.Handle(srv, msg.JobStanding, q.jobStanding)
	rpc.Handle(srv, msg.JobRows, q.jobRows)
	rpc.Handle(srv, msg.AllocRows, q.allocStandings)
	rpc.Handle(srv, msg.NodeRows, q.nodeRows)
	rpc.Handle(srv, msg.Remedy, q.remedy)
	rpc.Handle(srv, msg.ACLPermissions, q.permissions)
	rpc.Handle(srv, msg.JobSubmission, q.jobSubmission)
	rpc.Handle(srv, msg.ReleaseList, q.releaseList)
	rpc.Handle(srv, msg.JobScaleInfo, q.jobScaleInfo)
	rpc.Handle(srv, msg.VariableGet, q.variableGet)
	rpc.Handle(srv, msg.VariableHistory, q.variableHistory)
	rpc.Handle(srv, msg.VariableList, q.variableList)
	rpc.Handle(srv, msg.ScalingList, q.scalingList)
	rpc.Handle(srv, msg.ScalingGet, q.scalingGet)
	rpc.Handle(srv, msg.JobDeployments, q.jobDeployments)
	rpc.Handle(srv, msg.DeploymentList, q.deploymentList)
	rpc.Handle(srv, msg.DeploymentGet, q.deploymentGet)
	rpc.Handle(srv, msg.AllocList, q.allocList)
	rpc.Handle(srv, msg.AllocGet, q.allocGet)
	rpc.Handle(srv, msg.EvalList, q.evalList)
	rpc.Handle(srv, msg.EvalCount, q.evalCount)
	rpc.Handle(srv, msg.EvalGet, q.evalGet)
	rpc.Handle(srv, msg.NodeList, q.nodeList)
	rpc.Handle(srv, msg.NodeGet, q.nodeGet)
	rpc.Handle(srv, msg.NodeAllocs, q.nodeAllocs)
	rpc.Handle(srv, msg.NodePools, q.nodePools)
	rpc.Handle(srv, msg.VolumeList, q.volumes)
	rpc.Handle(srv, msg.CSIVolumeList, q.csiVolumeList)
	rpc.Handle(srv, msg.CSIVolumeGet, q.csiVolumeGet)
	rpc.Handle(srv, msg.CSIPluginList, q.csiPluginList)
	rpc.Handle(srv, msg.CSIPluginGet, q.csiPluginGet)
	rpc.Handle(srv, msg.Namespaces, q.namespaces)
	rpc.Handle(srv, msg.ExecCheckUser, q.checkExecUser)
	rpc.Handle(srv, msg.ACLRead, q.aclRead)
	rpc.Handle(srv, msg.Quotas, q.quotas)
	rpc.Handle(srv, msg.QuotaUsages, q.quotaUsages)
	rpc.Handle(srv, msg.SchedulerGet, q.schedulerGet)
	rpc.Handle(srv, msg.RouteList, q.routeList)
	rpc.Handle(srv, msg.IngressGet, q.ingressGet)
	rpc.Handle(srv, msg.MeshStatus, q.meshStatus)
	rpc.Handle(srv, msg.ObjectsList, q.objectsList)
	rpc.Handle(srv, msg.TrashList, q.trashList)
	rpc.Handle(srv, msg.BuildList, q.buildList)
	rpc.Handle(srv, msg.OperationList, q.operationList)
	rpc.Handle(srv, msg.GitList, q.gitList)
	rpc.Handle(srv, msg.ObjectRows, q.objectRows)
	rpc.Handle(srv, msg.NetworkPolicyList, q.networkPolicies)
	rpc.Handle(srv, msg.NetworkPolicyGet, q.networkPolicy)
	rpc.Handle(srv, msg.NetworkPolicyStatus, q.networkPolicyStatus)
	rpc.Handle(srv, msg.NetworkExplain, q.networkExplain)
	rpc.Handle(srv, msg.NetworkGraph, q.networkGraph)
	rpc.Handle(srv, msg.AlertList, q.alertList)
	rpc.Handle(srv, msg.ReceiverList, q.receiverList)
	rpc.Handle(srv, msg.SilenceList, q.silenceList)
	rpc.Handle(srv, msg.BrakeGet, q.brakeGet)
	rpc.Handle(srv, msg.RebootWindowGet, q.rebootWindow)
	rpc.Handle(srv, msg.AutopilotGet, q.autopilotGet)
	rpc.Handle(srv, msg.SigningKeys, q.signingKeys)
	rpc.Handle(srv, msg.Search, q.search)
}

// table returns the topics that a blocking query watches in order to wake on any change of the given tables.
func table(tables ...state.Table) []state.Topic { return seq.Map(tables, state.TopicTable) }

// tableIndex returns the index of the latest change to any of the given tables.
func tableIndex(snap *state.Snapshot, tables ...state.Table) uint64 {
	return slices.Max(seq.Map(tables, snap.TableIndex))
}

func (q *Queries) schedulerGet(ctx context.Context, r *msg.StatusRequest) (*msg.SchedulerConfigResponse, error) {
	return run(ctx, q, &r.QueryOptions, []state.Topic{state.TopicKey(state.TableConfig, state.KeyScheduler)},
		func(snap *state.Snapshot) (result[msg.SchedulerConfigResponse], error) {
			c := snap.SchedulerConfig()
			return result[msg.SchedulerConfigResponse]{&msg.SchedulerConfigResponse{Config: c}, c.ModifyIndex, ""}, nil
		})
}

func (q *Queries) autopilotGet(ctx context.Context, r *msg.StatusRequest) (*msg.AutopilotConfigResponse, error) {
	return run(ctx, q, &r.QueryOptions, []state.Topic{state.TopicKey(state.TableConfig, state.KeyAutopilot)},
		func(snap *state.Snapshot) (result[msg.AutopilotConfigResponse], error) {
			c := snap.AutopilotConfig()
			return result[msg.AutopilotConfigResponse]{&msg.AutopilotConfigResponse{Config: c}, c.ModifyIndex, ""}, nil
		})
}

// signingKeys returns the public halves of the signing keys.
func (q *Queries) signingKeys(ctx context.Context, r *msg.StatusRequest) (*msg.SigningKeysResponse, error) {
	return run(ctx, q, &r.QueryOptions, table(state.TableConfig),
		func(snap *state.Snapshot) (result[msg.SigningKeysResponse], error) {
			resp := &msg.SigningKeysResponse{}
			for k := range snap.SigningKeys() {
				public := *k
				public.Private = nil
				resp.Keys = append(resp.Keys, &public)
			}
			return result[msg.SigningKeysResponse]{resp, snap.TableIndex(state.TableConfig), ""}, nil
		})
}
