package msg

import (
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model/acl"
)

// Jobs.
var (
	JobRegister = rpc.Method[JobRegisterRequest, JobRegisterResponse]{Name: "Job.Register", Forward: rpc.Leader,
		Keyed: true, Needs: object(acl.SubmitJob, acl.RegisterJob)}
	JobDeregister = rpc.Method[JobDeregisterRequest, JobRegisterResponse]{Name: "Job.Deregister", Forward: rpc.Leader,
		Keyed: true, Needs: named(acl.SubmitJob, acl.DeregisterJob, acl.PurgeJob)}
	JobEvaluate = rpc.Method[JobEvaluateRequest, JobRegisterResponse]{Name: "Job.Evaluate",
		Forward: rpc.Leader, Keyed: true, Needs: named(acl.SubmitJob, acl.EvaluateJob)}
	JobScale = rpc.Method[JobScaleRequest, JobRegisterResponse]{Name: "Job.Scale", Forward: rpc.Leader,
		Keyed: true, Needs: named(acl.ScaleJob, acl.SubmitJob)}
	JobPlan = rpc.Method[JobPlanRequest, JobPlanResponse]{Name: "Job.Plan", Forward: rpc.Leader,
		Idempotent: true, Needs: object(acl.SubmitJob, acl.PlanJob).Unaudited()}
	JobCheck = rpc.Method[JobCheckRequest, JobCheckResponse]{Name: "Job.Check", Forward: rpc.Leader, Idempotent: true,
		Needs: named(acl.SubmitJob, acl.RegisterJob, acl.PlanJob).Unaudited()}
	JobDispatch = rpc.Method[JobDispatchRequest, JobLaunchResponse]{Name: "Job.Dispatch", Forward: rpc.Leader, Keyed: true, Needs: named(acl.DispatchJob)}
	JobForce    = rpc.Method[JobForceRequest, JobLaunchResponse]{Name: "Job.PeriodicForce", Forward: rpc.Leader,
		Keyed: true, Needs: named(acl.SubmitJob, acl.ForcePeriodicJob, acl.DispatchJob)}
	JobGet        = rpc.Method[JobQuery, JobResponse]{Name: "Job.Get", Forward: rpc.LeaderOrStale, Needs: named(acl.ReadJob)}
	JobList       = rpc.Method[JobListRequest, JobListResponse]{Name: "Job.List", Forward: rpc.LeaderOrStale, Needs: list(acl.ListJobs)}
	JobStatuses   = rpc.Method[JobStatusesRequest, JobStatusesResponse]{Name: "Job.Statuses", Forward: rpc.LeaderOrStale, Needs: list(acl.ReadJob)}
	JobVersions   = rpc.Method[JobQuery, JobVersionsResponse]{Name: "Job.Versions", Forward: rpc.LeaderOrStale, Needs: named(acl.ReadJob)}
	JobSummary    = rpc.Method[JobQuery, JobSummaryResponse]{Name: "Job.Summary", Forward: rpc.LeaderOrStale, Needs: named(acl.ReadJob)}
	JobSubmission = rpc.Method[JobQuery, JobSubmissionResponse]{Name: "Job.Submission", Forward: rpc.LeaderOrStale, Needs: named(acl.ReadJob)}
	JobScaleInfo  = rpc.Method[JobQuery, JobScaleStatusResponse]{Name: "Job.ScaleStatus",
		Forward: rpc.LeaderOrStale, Needs: named(acl.ReadJobScaling, acl.ReadJob)}
	JobDeployments = rpc.Method[JobQuery, DeploymentsResponse]{Name: "Job.Deployments", Forward: rpc.LeaderOrStale, Needs: named(acl.ReadJob)}
	JobRevert      = rpc.Method[JobRevertRequest, JobRegisterResponse]{Name: "Job.Revert",
		Forward: rpc.Leader, Keyed: true, Needs: named(acl.SubmitJob, acl.RevertJob)}
	JobStable = rpc.Method[JobStableRequest, WriteMeta]{Name: "Job.Stable", Forward: rpc.Leader, Keyed: true, Needs: named(acl.SubmitJob, acl.StableJob)}
	JobTag    = rpc.Method[JobTagRequest, WriteMeta]{Name: "Job.Tag", Forward: rpc.Leader, Keyed: true, Needs: named(acl.SubmitJob, acl.TagJobVersion)}
)

// Deployments.
var (
	DeploymentList   = rpc.Method[DeploymentListRequest, DeploymentsResponse]{Name: "Deployment.List", Forward: rpc.LeaderOrStale, Needs: list(acl.ReadJob)}
	DeploymentGet    = rpc.Method[IDQuery, DeploymentResponse]{Name: "Deployment.Get", Forward: rpc.LeaderOrStale, Needs: rows(acl.ReadJob)}
	DeploymentStatus = rpc.Method[DeploymentStatusRequest, DeploymentWriteResponse]{Name: "Deployment.Status",
		Forward: rpc.Leader, Keyed: true, Needs: object(acl.SubmitJob, acl.PauseDeployment)}
	DeploymentPromote = rpc.Method[DeploymentPromoteRequest, DeploymentWriteResponse]{Name: "Deployment.Promote",
		Forward: rpc.Leader, Keyed: true, Needs: object(acl.SubmitJob, acl.PromoteDeployment)}
	AllocHealth = rpc.Method[AllocHealthRequest, DeploymentWriteResponse]{Name: "Deployment.AllocHealth", Forward: rpc.Leader,
		Keyed: true, Needs: object(acl.SubmitJob, acl.SetAllocHealthDeployment)}
)

// Services.
var (
	ServiceList = rpc.Method[ServiceQuery, ServiceListResponse]{Name: "Service.List",
		Forward: rpc.LeaderOrStale, Needs: list(acl.ReadJob, acl.ReadServices)}
	ServiceRegistrations = rpc.Method[ServiceQuery, RegistrationsResponse]{Name: "Service.Registrations",
		Forward: rpc.LeaderOrStale, Needs: list(acl.ReadJob, acl.ReadServices)}
	ServiceInstances = rpc.Method[ServiceQuery, RegistrationsResponse]{Name: "Service.Instances",
		Forward: rpc.LeaderOrStale, Needs: list(acl.ReadJob, acl.ReadServices)}
	ServiceStatus = rpc.Method[ServiceQuery, ServiceStatusResponse]{Name: "Service.Status", Forward: rpc.LeaderOrStale, Needs: list(acl.ReadJob)}
	ServiceDelete = rpc.Method[ServiceDeleteRequest, WriteMeta]{Name: "Service.Delete", Forward: rpc.Leader,
		Keyed: true, Needs: named(acl.SubmitJob, acl.DeleteServiceRegistration)}
	ServiceRenumber = rpc.Method[ServiceRenumberRequest, WriteMeta]{Name: "Service.Renumber", Forward: rpc.Leader, Keyed: true, Needs: operatorWrite}
)

// Scaling policies.
var (
	ScalingList = rpc.Method[ScalingListRequest, ScalingListResponse]{Name: "Scaling.List",
		Forward: rpc.LeaderOrStale, Needs: list(acl.ListScalingPolicies, acl.ReadJob)}
	ScalingGet = rpc.Method[IDQuery, ScalingResponse]{Name: "Scaling.Get", Forward: rpc.LeaderOrStale, Needs: rows(acl.ReadScalingPolicy, acl.ReadJob)}
)

// Read-only methods that simulate the scheduler, and so are expensive to compute.
var (
	Explain   = rpc.Method[ExplainRequest, ExplainResponse]{Name: "Forecast.Explain", Forward: rpc.LeaderOrStale, Needs: object(acl.ReadJob)}
	Rebalance = rpc.Method[RebalanceRequest, RebalanceResponse]{Name: "Forecast.Rebalance", Forward: rpc.LeaderOrStale, Needs: operatorRead}
	WhatIf    = rpc.Method[WhatIfRequest, WhatIfResponse]{Name: "Forecast.WhatIf", Forward: rpc.LeaderOrStale, Needs: nodeRead}
)

// Allocations and evaluations.
var (
	AllocList  = rpc.Method[AllocListRequest, AllocListResponse]{Name: "Alloc.List", Forward: rpc.LeaderOrStale, Needs: list(acl.ReadJob)}
	AllocGet   = rpc.Method[IDQuery, AllocResponse]{Name: "Alloc.Get", Forward: rpc.LeaderOrStale, Needs: rows(acl.ReadJob)}
	AllocDebug = rpc.Method[AllocDebugRequest, WriteMeta]{Name: "Alloc.Debug", Forward: rpc.Leader, Keyed: true, Needs: object(acl.AllocExec).Audited()}
	AllocStop  = rpc.Method[AllocStopRequest, EvalIDResponse]{Name: "Alloc.Stop", Forward: rpc.Leader, Keyed: true, Needs: object(acl.AllocLifecycle)}
	EvalList   = rpc.Method[EvalListRequest, EvalListResponse]{Name: "Eval.List", Forward: rpc.LeaderOrStale, Needs: list(acl.ReadJob)}
	EvalCount  = rpc.Method[EvalListRequest, CountResponse]{Name: "Eval.Count", Forward: rpc.LeaderOrStale, Needs: list(acl.ReadJob)}
	EvalDelete = rpc.Method[EvalDeleteRequest, WriteMeta]{Name: "Eval.Delete", Forward: rpc.Leader, Keyed: true, Needs: rpc.Management}
	EvalGet    = rpc.Method[IDQuery, EvalResponse]{Name: "Eval.Get", Forward: rpc.LeaderOrStale, Needs: rows(acl.ReadJob)}
)

// Nodes, as operators see them.
var (
	NodeList        = rpc.Method[NodeListRequest, NodeListResponse]{Name: "Node.List", Forward: rpc.LeaderOrStale, Needs: nodeRead}
	NodeGet         = rpc.Method[IDQuery, NodeResponse]{Name: "Node.Get", Forward: rpc.LeaderOrStale, Needs: nodeRead}
	NodeAllocs      = rpc.Method[IDQuery, AllocsResponse]{Name: "Node.Allocs", Forward: rpc.LeaderOrStale, Needs: nodeRead}
	NodeEligibility = rpc.Method[NodeEligibilityRequest, NodeWriteResponse]{Name: "Node.Eligibility", Forward: rpc.Leader, Keyed: true, Needs: nodeWrite}
	NodeDrain       = rpc.Method[NodeDrainRequest, NodeWriteResponse]{Name: "Node.Drain", Forward: rpc.Leader, Keyed: true, Needs: nodeWrite}
	NodePurge       = rpc.Method[NodeWriteRequest, NodeWriteResponse]{Name: "Node.Purge", Forward: rpc.Leader, Keyed: true, Needs: nodeWrite}
	NodeEvaluate    = rpc.Method[NodeWriteRequest, NodeWriteResponse]{Name: "Node.Evaluate", Forward: rpc.Leader, Keyed: true, Needs: nodeWrite}
)

// Node pools, namespaces and quotas.
var (
	NodePools      = rpc.Method[StatusRequest, NodePoolsResponse]{Name: "NodePool.List", Forward: rpc.LeaderOrStale, Needs: rpc.HandlerDecides}
	NodePoolUpsert = rpc.Method[NodePoolUpsertRequest, WriteMeta]{Name: "NodePool.Upsert", Forward: rpc.Leader,
		Keyed: true, Needs: rpc.Can(acl.NodePool, acl.Write).In(rpc.ScopeObject)}
	NodePoolDelete = rpc.Method[NameRequest, WriteMeta]{Name: "NodePool.Delete", Forward: rpc.Leader,
		Keyed: true, Needs: rpc.Can(acl.NodePool, acl.Delete).In(rpc.ScopeObject)}
	Namespaces      = rpc.Method[StatusRequest, NamespacesResponse]{Name: "Namespace.List", Forward: rpc.LeaderOrStale, Needs: rpc.HandlerDecides}
	NamespaceUpsert = rpc.Method[NamespaceUpsertRequest, WriteMeta]{Name: "Namespace.Upsert", Forward: rpc.Leader, Keyed: true, Needs: rpc.Management}
	NamespaceDelete = rpc.Method[NameRequest, WriteMeta]{Name: "Namespace.Delete", Forward: rpc.Leader, Keyed: true, Needs: rpc.Management}
	Quotas          = rpc.Method[StatusRequest, QuotasResponse]{Name: "Quota.List", Forward: rpc.LeaderOrStale, Needs: rpc.HandlerDecides}
	QuotaUpsert     = rpc.Method[QuotaUpsertRequest, WriteMeta]{Name: "Quota.Upsert", Forward: rpc.Leader, Keyed: true, Needs: rpc.Can(acl.Quota, acl.Write)}
	QuotaDelete     = rpc.Method[NameRequest, WriteMeta]{Name: "Quota.Delete", Forward: rpc.Leader, Keyed: true, Needs: rpc.Can(acl.Quota, acl.Write)}
	QuotaUsages     = rpc.Method[StatusRequest, UsagesResponse]{Name: "Quota.Usages", Forward: rpc.LeaderOrStale, Needs: rpc.HandlerDecides}
)

// The node's session stream, and the calls with which its server forwards to the leader.
var (
	NodeSession    = rpc.StreamMethod[NodeUp, NodeDown]{Name: "Node.Session", Inside: true, Needs: rpc.NodeOnly}
	NodeRegisterAt = rpc.Method[NodeRegisterRequest, NodeWriteResponse]{Name: "Node.Register",
		Forward: rpc.Leader, Idempotent: true, Inside: true, Needs: rpc.NodeOnly}
	NodeUpdateAllocs = rpc.Method[NodeUpdateAllocsRequest, WriteMeta]{Name: "Node.UpdateAllocs",
		Forward: rpc.Leader, Idempotent: true, Inside: true, Needs: rpc.ServerOnly}
	NodeReportAt = rpc.Method[NodeReportRequest, NodeReportResponse]{Name: "Node.Report",
		Forward: rpc.Leader, Idempotent: true, Inside: true, Needs: rpc.ServerOnly}
	NodeRenewAt = rpc.Method[NodeRenewRequest, NodeRenewResponse]{Name: "Node.Renew",
		Forward: rpc.Leader, Idempotent: true, Inside: true, Needs: rpc.ServerOnly}
	NodeAway   = rpc.Method[NodeAwayRequest, NodeAwayResponse]{Name: "Node.Away", Inside: true, Needs: rpc.NodeOnly}
	NodeAwayAt = rpc.Method[NodeAwayRequest, NodeAwayResponse]{Name: "Node.AwayAt",
		Forward: rpc.Leader, Idempotent: true, Inside: true, Needs: rpc.ServerOnly}
	NodeMayBegin = rpc.Method[NodeMayBeginRequest, NodeMayBeginResponse]{Name: "Node.MayBegin",
		Forward: rpc.Leader, Idempotent: true, Inside: true, Needs: rpc.NodeOnly}
	HasNode = rpc.Method[HasNodeRequest, BoolResponse]{Name: "Node.HasTunnel", Inside: true, Needs: rpc.ServerOnly}
)

// The cluster.
var (
	StatusLeader      = rpc.Method[StatusRequest, StringResponse]{Name: "Status.Leader", Idempotent: true, Needs: rpc.Public}
	StatusPeers       = rpc.Method[StatusRequest, StringsResponse]{Name: "Status.Peers", Idempotent: true, Needs: rpc.Public}
	StatusRegions     = rpc.Method[StatusRequest, StringsResponse]{Name: "Status.Regions", Idempotent: true, Needs: rpc.Public}
	StatusMembers     = rpc.Method[StatusRequest, MembersResponse]{Name: "Status.Members", Idempotent: true, Needs: nodeRead}
	RaftConfiguration = rpc.Method[StatusRequest, RaftConfigurationResponse]{Name: "Operator.RaftConfiguration",
		Forward: rpc.LeaderOrStale, Needs: operatorRead}
	RaftRemovePeer  = rpc.Method[RaftPeerRequest, WriteMeta]{Name: "Operator.RaftRemovePeer", Forward: rpc.Leader, Needs: rpc.Management}
	RaftTransfer    = rpc.Method[RaftPeerRequest, WriteMeta]{Name: "Operator.RaftTransferLeadership", Forward: rpc.Leader, Needs: rpc.Management}
	SchedulerGet    = rpc.Method[StatusRequest, SchedulerConfigResponse]{Name: "Operator.SchedulerGet", Forward: rpc.LeaderOrStale, Needs: operatorRead}
	SchedulerSet    = rpc.Method[SchedulerConfigRequest, CASResponse]{Name: "Operator.SchedulerSet", Forward: rpc.Leader, Keyed: true, Needs: operatorWrite}
	BrakeGet        = rpc.Method[StatusRequest, BrakeResponse]{Name: "Operator.BrakeGet", Forward: rpc.LeaderOrStale, Needs: operatorRead}
	RebootWindowGet = rpc.Method[StatusRequest, RebootWindowResponse]{Name: "Operator.RebootWindow", Forward: rpc.LeaderOrStale, Needs: operatorRead}
	BrakeRelease    = rpc.Method[BrakeReleaseRequest, CASResponse]{Name: "Operator.BrakeRelease", Forward: rpc.Leader, Keyed: true, Needs: operatorWrite}
	AutopilotGet    = rpc.Method[StatusRequest, AutopilotConfigResponse]{Name: "Operator.AutopilotGet", Forward: rpc.LeaderOrStale, Needs: operatorRead}
	AutopilotSet    = rpc.Method[AutopilotConfigRequest, CASResponse]{Name: "Operator.AutopilotSet", Forward: rpc.Leader, Keyed: true, Needs: operatorWrite}
	Features        = rpc.Method[StatusRequest, FeaturesResponse]{Name: "Operator.Features", Idempotent: true, Needs: operatorRead}
	FeatureActivate = rpc.Method[FeatureActivateRequest, FeatureActivateResponse]{Name: "Operator.FeatureActivate", Forward: rpc.Leader, Needs: operatorWrite}
	FeatureLower    = rpc.Method[FeatureLowerRequest, FeatureLowerResponse]{Name: "Operator.FeatureLower", Forward: rpc.Leader, Needs: operatorWrite}
	AutopilotHealth = rpc.Method[StatusRequest, ServersHealthResponse]{Name: "Operator.AutopilotHealth", Forward: rpc.LeaderOrStale, Needs: operatorRead}
	SnapshotSave    = rpc.StreamMethod[StatusRequest, Chunk]{Name: "Operator.SnapshotSave",
		Forward: rpc.LeaderOrStale, Needs: rpc.Can(acl.Operator, acl.SnapshotSave).Audited()}
	SnapshotRestore  = rpc.StreamMethod[Chunk, WriteMeta]{Name: "Operator.SnapshotRestore", Forward: rpc.Leader, Needs: rpc.Management.Once()}
	SnapshotRelease  = rpc.Method[BrakeReleaseRequest, CASResponse]{Name: "Operator.SnapshotRelease", Forward: rpc.Leader, Keyed: true, Needs: rpc.Management}
	SnapshotVerify   = rpc.StreamMethod[Chunk, WriteMeta]{Name: "Operator.SnapshotVerify", Needs: rpc.Management}
	SystemGC         = rpc.Method[SystemGCRequest, WriteMeta]{Name: "System.GC", Forward: rpc.Leader, Needs: rpc.Management}
	SystemReconcile  = rpc.Method[SystemGCRequest, WriteMeta]{Name: "System.ReconcileSummaries", Forward: rpc.Leader, Needs: rpc.Management}
	Search           = rpc.Method[SearchRequest, SearchResponse]{Name: "Search.Find", Forward: rpc.LeaderOrStale, Needs: rpc.HandlerDecides}
	EventStream      = rpc.StreamMethod[EventStreamRequest, EventBatch]{Name: "Event.Stream", Needs: rpc.HandlerDecides}
	SigningKeyRotate = rpc.Method[NameRequest, WriteMeta]{Name: "Keyring.RotateSigning", Forward: rpc.Leader,
		Keyed: true, Needs: rpc.Can(acl.Operator, acl.KeyringRotate)}
	SigningKeyDelete = rpc.Method[NameRequest, WriteMeta]{Name: "Keyring.DeleteSigning", Forward: rpc.Leader,
		Keyed: true, Needs: rpc.Can(acl.Operator, acl.KeyringDelete)}
	SigningKeys = rpc.Method[StatusRequest, SigningKeysResponse]{Name: "Keyring.Public", Forward: rpc.LeaderOrStale, Needs: rpc.Public}
)

// Methods that a client agent answers, directly or through a server's tunnel. A server routes a request to the node that runs its allocation.
var (
	ClientFSList       = rpc.Method[AllocFileRequest, FileInfosResponse]{Name: "Client.FSList", Needs: object(acl.ReadFS)}
	ClientFSStat       = rpc.Method[AllocFileRequest, FileInfosResponse]{Name: "Client.FSStat", Needs: object(acl.ReadFS)}
	ClientFSStream     = rpc.StreamMethod[AllocFileRequest, FileFrame]{Name: "Client.FSStream", Needs: object(acl.ReadFS)}
	ClientLogs         = rpc.StreamMethod[AllocLogsRequest, FileFrame]{Name: "Client.Logs", Needs: object(acl.ReadLogs, acl.ReadFS)}
	ClientOutput       = rpc.StreamMethod[OutputRequest, OutputFrame]{Name: "Client.Output", Needs: object(acl.ReadLogs, acl.ReadFS)}
	ClientAllocChecks  = rpc.Method[AllocFileRequest, AllocChecksResponse]{Name: "Client.AllocChecks", Needs: object(acl.ReadJob)}
	ClientAllocStats   = rpc.Method[AllocFileRequest, AllocStatsResponse]{Name: "Client.AllocStats", Needs: object(acl.ReadJob)}
	ClientAllocRestart = rpc.Method[AllocRestartRequest, WriteMeta]{Name: "Client.AllocRestart", Needs: object(acl.AllocLifecycle).Audited()}
	ClientAllocSignal  = rpc.Method[AllocSignalRequest, WriteMeta]{Name: "Client.AllocSignal", Needs: object(acl.AllocLifecycle).Audited()}
	ClientStats        = rpc.Method[NodeStatsRequest, HostStatsResponse]{Name: "Client.Stats", Needs: nodeRead}
	ClientGC           = rpc.Method[ClientGCRequest, WriteMeta]{Name: "Client.GC", Needs: nodeWrite.Audited()}
	ClientMeta         = rpc.Method[NodeMetaRequest, NodeMetaResponse]{Name: "Client.Meta", Needs: nodeWrite.Audited()}
	ClientExec         = rpc.StreamMethod[ExecInput, ExecOutput]{Name: "Client.Exec", Needs: object(acl.AllocExec).Audited()}
	ClientForward      = rpc.StreamMethod[ForwardData, ForwardData]{Name: "Client.Forward", Needs: object(acl.AllocExec).Audited()}
	ClientConnect      = rpc.StreamMethod[ForwardData, ForwardData]{Name: "Client.Connect", Inside: true, Needs: rpc.ServerOnly}
	ClientImages       = rpc.Method[ImagesRequest, ImagesResponse]{Name: "Client.Images", Needs: nodeRead}
	ClientImagePull    = rpc.StreamMethod[ImagePullRequest, ImagePullReport]{Name: "Client.ImagePull", Needs: nodeWrite.Audited()}
	ClientImagePrune   = rpc.Method[ImagePruneRequest, ImagePruneResponse]{Name: "Client.ImagePrune", Needs: nodeWrite.Audited()}
	ClientImageLoad    = rpc.StreamMethod[ImageLoadPart, ImagesResponse]{Name: "Client.ImageLoad", Needs: nodeWrite.Audited()}
)
