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

// DiskUse classifies commands by whether the leader still accepts them when its disk is nearly full.
type DiskUse int

const (
	// Tracks is for commands that record the progress of existing workloads. They are refused once disk space is scarce.
	Tracks DiskUse = iota
	// Adds is for commands with which users add workloads or data. They are the first to be refused as the disk fills up.
	Adds
	// Frees is for commands that free disk space, or that must keep working on a nearly full disk. They are accepted as long as
	// writes succeed.
	Frees
)

// DiskUse returns the class of the kind's commands.
func (k Kind) DiskUse() DiskUse { return kinds[k].disk }

// kind describes one kind of command. The first two fields are sample values that are used only for their types; see blank.
type kind struct {
	command command
	result  result // nil if the command has no result
	// level is the feature level that introduced the command. An older server would halt on it, so it is refused until the
	// cluster has activated that level.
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
		return KindDeleteObjects // this kind is accepted even when the disk is nearly full
	}
	return KindWriteObjects
}

var kindByType = map[reflect.Type]Kind{}

func init() {
	for number, k := range kinds {
		kindByType[reflect.TypeOf(k.command)] = number
	}
}

// These are the kinds that code looks for among encoded commands.
const (
	KindRegisterJob      Kind = 10
	KindDeregisterJob    Kind = 11
	KindLaunchJob        Kind = 15
	KindRevertJob        Kind = 16
	KindUpsertEvals      Kind = 20
	KindDeleteEvals      Kind = 21
	KindApplyPlan        Kind = 30
	KindUpdateAllocs     Kind = 40
	KindSchedulerConfig  Kind = 50
	KindFeatureLevel     Kind = 55
	KindCollect          Kind = 70
	KindDeploymentStatus Kind = 80
	KindPutVolume        Kind = 140
	KindPutCSIVolume     Kind = 142
	KindWriteObjects     Kind = 220
	KindDeleteObjects    Kind = 221
	KindRewindClock      Kind = 230 // the only command whose log entry may go back in time
)

// kinds lists all commands by their numbers in the log. Each family has a block of ten.
var kinds = map[Kind]kind{
	1: {new(RegisterNode), nil, feature.Base, Tracks},
	2: {new(NodeStatus), new(Skipped), feature.Base, Tracks},
	3: {new(NodeEligibility), nil, feature.Base, Tracks},
	4: {new(DeregisterNodes), new(Skipped), feature.Base, Frees},
	5: {new(NodeEvents), new(Skipped), feature.Base, Tracks},
	6: {new(NodeDrain), nil, feature.Drains, Tracks},

	10: {new(RegisterJob), new(JobResult), feature.Base, Adds},
	11: {new(DeregisterJob), new(JobResult), feature.Base, Frees},
	12: {new(ScaleJob), new(JobResult), feature.Base, Adds},
	13: {new(JobStability), nil, feature.Base, Tracks},
	14: {new(DispatchJob), new(Launched), feature.Launches, Tracks},
	15: {new(LaunchJob), new(Launched), feature.Launches, Tracks},
	16: {new(RevertJob), new(JobResult), feature.Deployments, Tracks},
	17: {new(TagVersion), nil, feature.Deployments, Tracks},

	20: {new(UpsertEvals), new(Skipped), feature.Base, Tracks},
	21: {new(DeleteEvals), new(Skipped), feature.Base, Frees},

	30: {new(ApplyPlan), new(model.PlanResult), feature.Base, Tracks},

	40: {new(UpdateAllocs), new(Skipped), feature.Base, Tracks},
	41: {new(TransitionAllocs), new(Skipped), feature.Base, Tracks},

	50: {new(SchedulerConfig), new(ConfigResult), feature.Base, Tracks},
	51: {new(AutopilotConfig), new(ConfigResult), feature.Base, Frees},
	52: {new(ClusterMetadata), new(model.ClusterMetadata), feature.Base, Tracks},
	53: {new(SigningKey), nil, feature.Base, Tracks},
	54: {new(DeleteSigningKey), nil, feature.Base, Frees},
	55: {new(FeatureLevel), nil, feature.Seats, Tracks},

	60: {new(UpsertNodePool), nil, feature.Base, Adds},
	61: {new(DeleteNodePool), nil, feature.Base, Frees},
	62: {new(UpsertNamespace), nil, feature.Base, Adds},
	63: {new(DeleteNamespace), nil, feature.Base, Frees},
	64: {new(UpsertQuota), nil, feature.Tenancy, Adds},
	65: {new(DeleteQuota), nil, feature.Tenancy, Frees},

	70: {new(Collect), new(Collected), feature.Base, Frees},

	80: {new(DeploymentStatus), new(DeploymentResult), feature.Deployments, Tracks},
	81: {new(PromoteDeployment), new(DeploymentResult), feature.Deployments, Tracks},
	82: {new(AllocHealth), new(DeploymentResult), feature.Deployments, Tracks},
	83: {new(DeploymentPull), new(DeploymentResult), feature.Rollouts, Tracks},

	90: {new(SettleAddresses), nil, feature.Services, Tracks},
	91: {new(DeleteRegistration), nil, feature.Services, Frees},

	100: {new(EnableACL), new(acl.Row), feature.Access, Frees}, // an operator needs a token to free space
	101: {new(PutACL), new(acl.Row), feature.Access, Tracks},
	102: {new(DeleteACL), nil, feature.Access, Frees},

	120: {new(CreateJoinTokens), nil, feature.Access, Tracks},
	121: {new(WithdrawJoinToken), nil, feature.Access, Frees},
	122: {new(JoinAgent), nil, feature.Access, Tracks},
	123: {new(RevokeAgent), nil, feature.Access, Frees},
	124: {new(PutRotation), nil, feature.Upkeep, Frees}, // a full disk must not keep a thief in
	125: {new(Reseal), nil, feature.Upkeep, Tracks},

	130: {new(PutVariable), new(VariableResult), feature.Variables, Adds},
	131: {new(DeleteVariable), new(VariableResult), feature.Variables, Frees},
	132: {new(UseVariableKey), nil, feature.Access, Tracks}, // the key also seals token secrets
	133: {new(AcquireLock), new(VariableResult), feature.Extensions, Tracks},
	134: {new(RenewLock), new(VariableResult), feature.Extensions, Frees}, // lock holders must be able to keep their locks
	135: {new(ReleaseLock), new(VariableResult), feature.Extensions, Frees},
	136: {new(ExpireLock), nil, feature.Extensions, Frees},

	140: {new(PutVolume), nil, feature.Volumes, Adds},
	141: {new(DeleteVolume), nil, feature.Volumes, Frees},
	142: {new(PutCSIVolume), nil, feature.CSI, Adds},
	143: {new(DeleteCSIVolume), nil, feature.CSI, Frees},
	144: {new(PutAttachment), nil, feature.CSI, Tracks},

	150: {new(PutCertificates), nil, feature.Ingress, Tracks},
	151: {new(PutIngressAuthority), nil, feature.Ingress, Tracks},
	152: {new(PutACMEAccount), nil, feature.Ingress, Tracks},

	160: {new(IngressSettings), new(ConfigResult), feature.Ingress, Tracks},
	161: {new(TagRoutes), nil, feature.Ingress, Tracks},
	162: {new(PutZone), nil, feature.Upkeep, Tracks},
	163: {new(DeleteZone), nil, feature.Upkeep, Frees},
	164: {new(GatewayRoutes), nil, feature.Postgres, Frees}, // a full disk must not keep a deleted route open

	175: {new(SetIdle), nil, feature.Autoscaling, Tracks},

	180: {new(UpdateAlerts), nil, feature.Alerts, Frees}, // the alert about the disk must go out
	181: {new(AlertDelivery), nil, feature.Alerts, Frees},
	182: {new(PutReceiver), nil, feature.Alerts, Tracks},
	183: {new(DeleteReceiver), nil, feature.Alerts, Frees},
	184: {new(PutSilence), new(alert.Silence), feature.Alerts, Tracks},
	185: {new(DeleteSilences), nil, feature.Alerts, Frees},

	190: {new(BeginMove), nil, feature.Copies, Tracks},
	191: {new(AdvanceMove), nil, feature.Copies, Tracks},
	192: {new(SwitchVolumes), nil, feature.Copies, Tracks},
	193: {new(RecordStandby), nil, feature.Copies, Tracks},
	194: {new(ForgetLeftover), nil, feature.Copies, Tracks},

	200: {new(PutBackupConfig), nil, feature.Copies, Tracks},
	201: {new(RecordBackups), nil, feature.Copies, Tracks},
	202: {new(BeginRestore), nil, feature.Copies, Tracks},
	203: {new(AdvanceRestore), nil, feature.Copies, Tracks},
	204: {new(BeginRecovery), nil, feature.Copies, Tracks},
	205: {new(EndRecovery), nil, feature.Copies, Tracks},

	210: {new(SetMesh), new(mesh.Config), feature.Mesh, Tracks},
	211: {new(JoinMesh), nil, feature.Mesh, Tracks},
	212: {new(PutNetworkPolicy), nil, feature.Policies, Adds},
	213: {new(DeleteNetworkPolicy), nil, feature.Policies, Frees},

	220: {new(WriteObjects), new(ObjectsResult), feature.Objects, Adds},
	221: {new(WriteObjects), new(ObjectsResult), feature.Objects, Frees},

	230: {new(RewindClock), nil, feature.Keeping, Tracks},

	300: {new(EraseTrash), nil, feature.Keeping, Frees},
	301: {new(Undelete), new(trash.Entry), feature.Keeping, Adds},

	320: {new(PutImage), nil, feature.Keeping, Tracks},
	321: {new(TrackImage), nil, feature.Keeping, Tracks},
	322: {new(RemoveImage), nil, feature.Keeping, Frees},
	323: {new(PutBuild), nil, feature.Apps, Frees},

	330: {new(AddDebugTasks), nil, feature.Operators, Adds},

	340: {new(BeginRestores), nil, feature.Keeping, Tracks},

	360: {new(PutRelease), new(ReleaseResult), feature.Apps, Tracks},
	361: {new(SkipCanaries), nil, feature.Apps, Tracks},
	362: {new(PutApp), nil, feature.AppRecords, Adds},
	365: {new(DeleteApp), nil, feature.AppRecords, Frees},

	370: {new(PutSource), nil, feature.Apps, Tracks},

	380: {new(SetReplication), nil, feature.Regions, Frees},
	381: {new(CopyAccess), nil, feature.Regions, Frees}, // a full disk must not keep a deleted token working
	382: {new(CopyNamespace), nil, feature.Regions, Tracks},
	383: {new(PutFailovers), nil, feature.Regions, Tracks},

	390: {new(BeginOperation), nil, feature.Operations, Tracks},
	391: {new(UpdateOperation), nil, feature.Operations, Frees}, // a full disk must not leave one half done
	392: {new(PutRebootWindow), nil, feature.Stacks, Tracks},

	400: {new(TrashVolume), nil, feature.Operations, Frees},
	401: {new(MoveTrashedVolume), nil, feature.Operations, Tracks},

	410: {new(PutPair), nil, feature.Postgres, Frees}, // a server's full disk must not keep a database from failing over
	411: {new(AddReplica), nil, feature.Postgres, Tracks},
	412: {new(DeletePair), nil, feature.Postgres, Frees},
	413: {new(RecordLogs), nil, feature.Postgres, Tracks},
}
