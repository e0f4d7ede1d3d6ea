package fsm

import (
	"reflect"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/alert"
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
	disk    DiskUse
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
	1: {new(RegisterNode), nil, Tracks},
	2: {new(NodeStatus), new(Skipped), Tracks},
	3: {new(NodeEligibility), nil, Tracks},
	4: {new(DeregisterNodes), new(Skipped), Frees},
	5: {new(NodeEvents), new(Skipped), Tracks},
	6: {new(NodeDrain), nil, Tracks},

	10: {new(RegisterJob), new(JobResult), Adds},
	11: {new(DeregisterJob), new(JobResult), Frees},
	12: {new(ScaleJob), new(JobResult), Adds},
	13: {new(JobStability), nil, Tracks},
	14: {new(DispatchJob), new(Launched), Tracks},
	15: {new(LaunchJob), new(Launched), Tracks},
	16: {new(RevertJob), new(JobResult), Tracks},
	17: {new(TagVersion), nil, Tracks},

	20: {new(UpsertEvals), new(Skipped), Tracks},
	21: {new(DeleteEvals), new(Skipped), Frees},

	30: {new(ApplyPlan), new(model.PlanResult), Tracks},

	40: {new(UpdateAllocs), new(Skipped), Tracks},
	41: {new(TransitionAllocs), new(Skipped), Tracks},

	50: {new(SchedulerConfig), new(ConfigResult), Tracks},
	51: {new(AutopilotConfig), new(ConfigResult), Frees},
	52: {new(ClusterMetadata), new(model.ClusterMetadata), Tracks},
	53: {new(SigningKey), nil, Tracks},
	54: {new(DeleteSigningKey), nil, Frees},
	55: {new(FeatureLevel), nil, Tracks},

	60: {new(UpsertNodePool), nil, Adds},
	61: {new(DeleteNodePool), nil, Frees},
	62: {new(UpsertNamespace), nil, Adds},
	63: {new(DeleteNamespace), nil, Frees},
	64: {new(UpsertQuota), nil, Adds},
	65: {new(DeleteQuota), nil, Frees},

	70: {new(Collect), new(Collected), Frees},

	80: {new(DeploymentStatus), new(DeploymentResult), Tracks},
	81: {new(PromoteDeployment), new(DeploymentResult), Tracks},
	82: {new(AllocHealth), new(DeploymentResult), Tracks},
	83: {new(DeploymentPull), new(DeploymentResult), Tracks},

	90: {new(SettleAddresses), nil, Tracks},
	91: {new(DeleteRegistration), nil, Frees},

	100: {new(EnableACL), new(acl.Row), Frees}, // an operator needs a token to free space
	101: {new(PutACL), new(acl.Row), Tracks},
	102: {new(DeleteACL), nil, Frees},

	120: {new(CreateJoinTokens), nil, Tracks},
	121: {new(WithdrawJoinToken), nil, Frees},
	122: {new(JoinAgent), nil, Tracks},
	123: {new(RevokeAgent), nil, Frees},
	124: {new(PutRotation), nil, Frees}, // a full disk must not keep a thief in
	125: {new(Reseal), nil, Tracks},

	130: {new(PutVariable), new(VariableResult), Adds},
	131: {new(DeleteVariable), new(VariableResult), Frees},
	132: {new(UseVariableKey), nil, Tracks}, // the key also seals token secrets
	133: {new(AcquireLock), new(VariableResult), Tracks},
	134: {new(RenewLock), new(VariableResult), Frees}, // lock holders must be able to keep their locks
	135: {new(ReleaseLock), new(VariableResult), Frees},
	136: {new(ExpireLock), nil, Frees},

	140: {new(PutVolume), nil, Adds},
	141: {new(DeleteVolume), nil, Frees},
	142: {new(PutCSIVolume), nil, Adds},
	143: {new(DeleteCSIVolume), nil, Frees},
	144: {new(PutAttachment), nil, Tracks},

	150: {new(PutCertificates), nil, Tracks},
	151: {new(PutIngressAuthority), nil, Tracks},
	152: {new(PutACMEAccount), nil, Tracks},

	160: {new(IngressSettings), new(ConfigResult), Tracks},
	161: {new(TagRoutes), nil, Tracks},
	162: {new(PutZone), nil, Tracks},
	163: {new(DeleteZone), nil, Frees},
	164: {new(GatewayRoutes), nil, Frees}, // a full disk must not keep a deleted route open

	175: {new(SetIdle), nil, Tracks},

	180: {new(UpdateAlerts), nil, Frees}, // the alert about the disk must go out
	181: {new(AlertDelivery), nil, Frees},
	182: {new(PutReceiver), nil, Tracks},
	183: {new(DeleteReceiver), nil, Frees},
	184: {new(PutSilence), new(alert.Silence), Tracks},
	185: {new(DeleteSilences), nil, Frees},

	190: {new(BeginMove), nil, Tracks},
	191: {new(AdvanceMove), nil, Tracks},
	192: {new(SwitchVolumes), nil, Tracks},
	193: {new(RecordStandby), nil, Tracks},
	194: {new(ForgetLeftover), nil, Tracks},

	200: {new(PutBackupConfig), nil, Tracks},
	201: {new(RecordBackups), nil, Tracks},
	202: {new(BeginRestore), nil, Tracks},
	203: {new(AdvanceRestore), nil, Tracks},
	204: {new(BeginRecovery), nil, Tracks},
	205: {new(EndRecovery), nil, Tracks},
	206: {new(RecordLocalCopies), nil, Tracks},

	210: {new(SetMesh), new(mesh.Config), Tracks},
	211: {new(JoinMesh), nil, Tracks},
	212: {new(PutNetworkPolicy), nil, Adds},
	213: {new(DeleteNetworkPolicy), nil, Frees},

	220: {new(WriteObjects), new(ObjectsResult), Adds},
	221: {new(WriteObjects), new(ObjectsResult), Frees},

	230: {new(RewindClock), nil, Tracks},

	300: {new(EraseTrash), nil, Frees},
	301: {new(Undelete), new(trash.Entry), Adds},

	320: {new(PutImage), nil, Tracks},
	321: {new(TrackImage), nil, Tracks},
	322: {new(RemoveImage), nil, Frees},
	323: {new(PutBuild), nil, Frees},

	330: {new(AddDebugTasks), nil, Adds},

	340: {new(BeginRestores), nil, Tracks},

	360: {new(PutRelease), new(ReleaseResult), Tracks},
	361: {new(SkipCanaries), nil, Tracks},
	362: {new(PutApp), nil, Adds},
	365: {new(DeleteApp), nil, Frees},

	370: {new(PutSource), nil, Tracks},

	380: {new(SetReplication), nil, Frees},
	381: {new(CopyAccess), nil, Frees}, // a full disk must not keep a deleted token working
	382: {new(CopyNamespace), nil, Tracks},
	383: {new(PutFailovers), nil, Tracks},

	390: {new(BeginOperation), nil, Tracks},
	391: {new(UpdateOperation), nil, Frees}, // a full disk must not leave one half done
	392: {new(PutRebootWindow), nil, Tracks},

	400: {new(TrashVolume), nil, Frees},
	401: {new(MoveTrashedVolume), nil, Tracks},

	410: {new(PutPair), nil, Frees}, // a server's full disk must not keep a database from failing over
	411: {new(AddReplica), nil, Tracks},
	412: {new(DeletePair), nil, Frees},
	413: {new(RecordLogs), nil, Tracks},

	420: {new(LowerLevel), nil, Frees},
	421: {new(ConfineJobs), nil, Frees},
	422: {new(WriteOpenness), nil, Frees},
	423: {new(DropOpenness), nil, Frees},
	430: {new(DropAnonymousVolumes), nil, Frees},

	440: {new(Declare), nil, Adds},
	441: {new(DropDeclared), nil, Frees},
	442: {new(AddFormerKeys), nil, Tracks},
	443: {new(StagePart), nil, Adds},
	444: {new(CommitParts), nil, Adds},
	445: {new(DropParts), nil, Frees},
	446: {new(LabelNode), nil, Tracks},
	447: {new(ForgetLabels), nil, Frees},

	450: {new(RecordMeasured), nil, Tracks},
	451: {new(DropMeasured), nil, Frees},
	452: {new(DropLinks), nil, Frees},
}
