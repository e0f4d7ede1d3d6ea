package fsm

import (
	"reflect"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/feature"
	"github.com/steppe-project/steppe/model/mesh"
	"github.com/steppe-project/steppe/model/trash"
)

//msgp:ignore DiskUse

// DiskUse says whether the leader accepts a command while its disk runs full.
type DiskUse int

const (
	// Tracks is for commands that follow existing work. They are refused once space is scarce.
	Tracks DiskUse = iota
	// Adds is for commands with which users add work or data. They are refused first.
	Adds
	// Frees is for commands that free space, or that must go on meanwhile. They are accepted as long as writes succeed.
	Frees
)

// DiskUse returns the class of the kind's commands.
func (k Kind) DiskUse() DiskUse { return kinds[k].disk }

// kind describes one kind of command. The first two fields only name types: see blank.
type kind struct {
	command command
	result  result // nil if the command has no result
	// level introduced the command. An older server would stop at it, so it is refused until the cluster has that level.
	level feature.Level
	disk  DiskUse
}

// blank returns a pointer to a new zero value of the type that sample points to.
func blank[T any](sample T) T { return reflect.New(reflect.TypeOf(sample).Elem()).Interface().(T) }

// KindOf returns the kind of a command.
func KindOf(body Body) Kind {
	write, isWrite := body.(*WriteObjects)
	switch {
	case !isWrite:
		return kindByType[reflect.TypeOf(body)]
	case len(write.Put) == 0:
		return KindDeleteObjects // a full disk accepts it
	}
	return KindWriteObjects
}

var kindByType = map[reflect.Type]Kind{}

func init() {
	for number, k := range kinds {
		kindByType[reflect.TypeOf(k.command)] = number
	}
}

// kinds lists all commands.
var kinds = map[Kind]kind{
	KindRegisterNode:     {new(RegisterNode), nil, feature.Base, Tracks},
	KindNodeStatus:       {new(NodeStatus), new(Skipped), feature.Base, Tracks},
	KindNodeEligibility:  {new(NodeEligibility), nil, feature.Base, Tracks},
	KindNodeDrain:        {new(NodeDrain), nil, feature.Drains, Tracks},
	KindDeregisterNodes:  {new(DeregisterNodes), new(Skipped), feature.Base, Frees},
	KindNodeEvents:       {new(NodeEvents), new(Skipped), feature.Base, Tracks},
	KindRegisterJob:      {new(RegisterJob), new(JobResult), feature.Base, Adds},
	KindDeregisterJob:    {new(DeregisterJob), new(JobResult), feature.Base, Frees},
	KindScaleJob:         {new(ScaleJob), new(JobResult), feature.Base, Adds},
	KindSetIdle:          {new(SetIdle), nil, feature.Autoscaling, Tracks},
	KindJobStability:     {new(JobStability), nil, feature.Base, Tracks},
	KindDispatchJob:      {new(DispatchJob), new(Launched), feature.Launches, Tracks},
	KindLaunchJob:        {new(LaunchJob), new(Launched), feature.Launches, Tracks},
	KindUpsertEvals:      {new(UpsertEvals), new(Skipped), feature.Base, Tracks},
	KindDeleteEvals:      {new(DeleteEvals), new(Skipped), feature.Base, Frees},
	KindApplyPlan:        {new(ApplyPlan), new(model.PlanResult), feature.Base, Tracks},
	KindUpdateAllocs:     {new(UpdateAllocs), new(Skipped), feature.Base, Tracks},
	KindTransitionAllocs: {new(TransitionAllocs), new(Skipped), feature.Base, Tracks},
	KindSchedulerConfig:  {new(SchedulerConfig), new(ConfigResult), feature.Base, Tracks},
	KindAutopilotConfig:  {new(AutopilotConfig), new(ConfigResult), feature.Base, Frees},
	KindClusterMetadata:  {new(ClusterMetadata), new(model.ClusterMetadata), feature.Base, Tracks},
	KindSigningKey:       {new(SigningKey), nil, feature.Base, Tracks},
	KindDeleteSigningKey: {new(DeleteSigningKey), nil, feature.Base, Frees},
	KindFeatureLevel:     {new(FeatureLevel), nil, feature.Seats, Tracks},
	KindUpsertNodePool:   {new(UpsertNodePool), nil, feature.Base, Adds},
	KindDeleteNodePool:   {new(DeleteNodePool), nil, feature.Base, Frees},
	KindUpsertNamespace:  {new(UpsertNamespace), nil, feature.Base, Adds},
	KindDeleteNamespace:  {new(DeleteNamespace), nil, feature.Base, Frees},
	KindUpsertQuota:      {new(UpsertQuota), nil, feature.Tenancy, Adds},
	KindDeleteQuota:      {new(DeleteQuota), nil, feature.Tenancy, Frees},

	KindCreateJoinTokens:  {new(CreateJoinTokens), nil, feature.Access, Tracks},
	KindWithdrawJoinToken: {new(WithdrawJoinToken), nil, feature.Access, Frees},
	KindJoinAgent:         {new(JoinAgent), nil, feature.Access, Tracks},
	KindRevokeAgent:       {new(RevokeAgent), nil, feature.Access, Frees},

	KindPutVariable:    {new(PutVariable), new(VariableResult), feature.Variables, Adds},
	KindDeleteVariable: {new(DeleteVariable), new(VariableResult), feature.Variables, Frees},
	KindUseVariableKey: {new(UseVariableKey), nil, feature.Access, Tracks}, // the key also seals token secrets
	KindAcquireLock:    {new(AcquireLock), new(VariableResult), feature.Extensions, Tracks},
	KindRenewLock:      {new(RenewLock), new(VariableResult), feature.Extensions, Frees}, // a holder keeps its lock
	KindReleaseLock:    {new(ReleaseLock), new(VariableResult), feature.Extensions, Frees},
	KindExpireLock:     {new(ExpireLock), nil, feature.Extensions, Frees},

	KindRewindClock: {new(RewindClock), nil, feature.Keeping, Tracks},

	KindPutCertificates:     {new(PutCertificates), nil, feature.Ingress, Tracks},
	KindPutIngressAuthority: {new(PutIngressAuthority), nil, feature.Ingress, Tracks},
	KindPutACMEAccount:      {new(PutACMEAccount), nil, feature.Ingress, Tracks},

	KindUpdateAlerts:   {new(UpdateAlerts), nil, feature.Alerts, Frees}, // the alert about the disk must go out
	KindAlertDelivery:  {new(AlertDelivery), nil, feature.Alerts, Frees},
	KindPutReceiver:    {new(PutReceiver), nil, feature.Alerts, Tracks},
	KindDeleteReceiver: {new(DeleteReceiver), nil, feature.Alerts, Frees},
	KindPutSilence:     {new(PutSilence), new(alert.Silence), feature.Alerts, Tracks},
	KindDeleteSilences: {new(DeleteSilences), nil, feature.Alerts, Frees},

	KindPutVolume:    {new(PutVolume), nil, feature.Volumes, Adds},
	KindDeleteVolume: {new(DeleteVolume), nil, feature.Volumes, Frees},

	KindPutImage:    {new(PutImage), nil, feature.Keeping, Tracks},
	KindTrackImage:  {new(TrackImage), nil, feature.Keeping, Tracks},
	KindRemoveImage: {new(RemoveImage), nil, feature.Keeping, Frees},

	KindBeginMove:      {new(BeginMove), nil, feature.Copies, Tracks},
	KindAdvanceMove:    {new(AdvanceMove), nil, feature.Copies, Tracks},
	KindSwitchVolumes:  {new(SwitchVolumes), nil, feature.Copies, Tracks},
	KindRecordStandby:  {new(RecordStandby), nil, feature.Copies, Tracks},
	KindForgetLeftover: {new(ForgetLeftover), nil, feature.Copies, Tracks},

	KindPutBackupConfig: {new(PutBackupConfig), nil, feature.Copies, Tracks},
	KindRecordBackups:   {new(RecordBackups), nil, feature.Copies, Tracks},
	KindBeginRestore:    {new(BeginRestore), nil, feature.Copies, Tracks},
	KindBeginRestores:   {new(BeginRestores), nil, feature.Keeping, Tracks},
	KindAdvanceRestore:  {new(AdvanceRestore), nil, feature.Copies, Tracks},
	KindBeginRecovery:   {new(BeginRecovery), nil, feature.Copies, Tracks},
	KindEndRecovery:     {new(EndRecovery), nil, feature.Copies, Tracks},

	KindPutCSIVolume:    {new(PutCSIVolume), nil, feature.CSI, Adds},
	KindDeleteCSIVolume: {new(DeleteCSIVolume), nil, feature.CSI, Frees},
	KindPutAttachment:   {new(PutAttachment), nil, feature.CSI, Tracks},

	KindCollect: {new(Collect), new(Collected), feature.Base, Frees},

	KindEraseTrash: {new(EraseTrash), nil, feature.Keeping, Frees},
	KindUndelete:   {new(Undelete), new(trash.Entry), feature.Keeping, Adds},

	KindEnableACL: {new(EnableACL), new(acl.Row), feature.Access, Frees}, // an operator needs a token to free space
	KindPutACL:    {new(PutACL), new(acl.Row), feature.Access, Tracks},
	KindDeleteACL: {new(DeleteACL), nil, feature.Access, Frees},

	KindRevertJob:         {new(RevertJob), new(JobResult), feature.Deployments, Tracks},
	KindTagVersion:        {new(TagVersion), nil, feature.Deployments, Tracks},
	KindDeploymentStatus:  {new(DeploymentStatus), new(DeploymentResult), feature.Deployments, Tracks},
	KindPromoteDeployment: {new(PromoteDeployment), new(DeploymentResult), feature.Deployments, Tracks},
	KindDeploymentPull:    {new(DeploymentPull), new(DeploymentResult), feature.Rollouts, Tracks},
	KindAllocHealth:       {new(AllocHealth), new(DeploymentResult), feature.Deployments, Tracks},

	KindSettleAddresses:    {new(SettleAddresses), nil, feature.Services, Tracks},
	KindDeleteRegistration: {new(DeleteRegistration), nil, feature.Services, Frees},

	KindIngressSettings: {new(IngressSettings), new(ConfigResult), feature.Ingress, Tracks},
	KindTagRoutes:       {new(TagRoutes), nil, feature.Ingress, Tracks},

	KindSetMesh:  {new(SetMesh), new(mesh.Config), feature.Mesh, Tracks},
	KindJoinMesh: {new(JoinMesh), nil, feature.Mesh, Tracks},

	KindPutNetworkPolicy:    {new(PutNetworkPolicy), nil, feature.Policies, Adds},
	KindDeleteNetworkPolicy: {new(DeleteNetworkPolicy), nil, feature.Policies, Frees},

	KindWriteObjects:  {new(WriteObjects), new(ObjectsResult), feature.Objects, Adds},
	KindDeleteObjects: {new(WriteObjects), new(ObjectsResult), feature.Objects, Frees},
}
