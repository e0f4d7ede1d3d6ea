package fsm

import (
	"errors"
	"io"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/fsm/state/message"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/feature"
	"github.com/steppe-project/steppe/model/mesh"
	"github.com/steppe-project/steppe/model/trash"
	"github.com/tinylib/msgp/msgp"
)

// FSM applies log entries to a store. Apply and Restore must be called by one
// goroutine at a time, in the order of the log.
type FSM struct {
	store       *state.Store
	understands feature.Level
}

// New returns the state machine that writes store.
func New(store *state.Store) *FSM { return NewAt(store, feature.Newest) }

// NewAt is like New, but limits the feature levels that the state machine supports to the given one. It is for
// tests of mixed-version clusters.
func NewAt(store *state.Store, understands feature.Level) *FSM {
	store.SetMaxLevel(understands)
	return &FSM{store: store, understands: understands}
}

// Store returns the store that the state machine writes, for reading.
func (f *FSM) Store() *state.Store { return f.store }

// tx is the transaction for one entry, with the entry's index and time.
type tx struct {
	*state.Txn
	index uint64
	time  int64 // unix ns
}

// command is a decoded body that can be applied. apply returns a pointer to
// the documented result type or nil; when it fails, what it wrote is undone.
type command interface {
	msgp.Unmarshaler
	apply(x *tx) (result, error)
}

// result is a command's result. It must be encodable, because it is stored for request IDs and sent between
// servers.
type result interface {
	msgp.Marshaler
	msgp.Unmarshaler
}

// kind holds the constructors for one kind of command and its result.
type kind struct {
	command func() command
	result  func() result // nil if the command has no result
}

func skipped() result          { return new(Skipped) }
func deploymentResult() result { return new(DeploymentResult) }

// kinds is the registry of commands.
var kinds = map[Kind]kind{
	KindRegisterNode:     {func() command { return new(RegisterNode) }, nil},
	KindNodeStatus:       {func() command { return new(NodeStatus) }, skipped},
	KindNodeEligibility:  {func() command { return new(NodeEligibility) }, nil},
	KindNodeDrain:        {func() command { return new(NodeDrain) }, nil},
	KindDeregisterNodes:  {func() command { return new(DeregisterNodes) }, skipped},
	KindNodeEvents:       {func() command { return new(NodeEvents) }, skipped},
	KindRegisterJob:      {func() command { return new(RegisterJob) }, func() result { return new(JobResult) }},
	KindDeregisterJob:    {func() command { return new(DeregisterJob) }, func() result { return new(JobResult) }},
	KindScaleJob:         {func() command { return new(ScaleJob) }, func() result { return new(JobResult) }},
	KindSetIdle:          {func() command { return new(SetIdle) }, nil},
	KindJobStability:     {func() command { return new(JobStability) }, nil},
	KindDispatchJob:      {func() command { return new(DispatchJob) }, func() result { return new(Launched) }},
	KindLaunchJob:        {func() command { return new(LaunchJob) }, func() result { return new(Launched) }},
	KindUpsertEvals:      {func() command { return new(UpsertEvals) }, skipped},
	KindDeleteEvals:      {func() command { return new(DeleteEvals) }, skipped},
	KindApplyPlan:        {func() command { return new(ApplyPlan) }, func() result { return new(model.PlanResult) }},
	KindUpdateAllocs:     {func() command { return new(UpdateAllocs) }, skipped},
	KindTransitionAllocs: {func() command { return new(TransitionAllocs) }, skipped},
	KindSchedulerConfig:  {func() command { return new(SchedulerConfig) }, func() result { return new(ConfigResult) }},
	KindAutopilotConfig:  {func() command { return new(AutopilotConfig) }, func() result { return new(ConfigResult) }},
	KindClusterMetadata:  {func() command { return new(ClusterMetadata) }, func() result { return new(model.ClusterMetadata) }},
	KindSigningKey:       {func() command { return new(SigningKey) }, nil},
	KindDeleteSigningKey: {func() command { return new(DeleteSigningKey) }, nil},
	KindFeatureLevel:     {func() command { return new(FeatureLevel) }, nil},
	KindUpsertNodePool:   {func() command { return new(UpsertNodePool) }, nil},
	KindDeleteNodePool:   {func() command { return new(DeleteNodePool) }, nil},
	KindUpsertNamespace:  {func() command { return new(UpsertNamespace) }, nil},
	KindDeleteNamespace:  {func() command { return new(DeleteNamespace) }, nil},
	KindUpsertQuota:      {func() command { return new(UpsertQuota) }, nil},
	KindDeleteQuota:      {func() command { return new(DeleteQuota) }, nil},

	KindCreateJoinTokens:  {func() command { return new(CreateJoinTokens) }, nil},
	KindWithdrawJoinToken: {func() command { return new(WithdrawJoinToken) }, nil},
	KindJoinAgent:         {func() command { return new(JoinAgent) }, nil},
	KindRevokeAgent:       {func() command { return new(RevokeAgent) }, nil},

	KindPutVariable:    {func() command { return new(PutVariable) }, variableResult},
	KindDeleteVariable: {func() command { return new(DeleteVariable) }, variableResult},
	KindUseVariableKey: {func() command { return new(UseVariableKey) }, nil},
	KindAcquireLock:    {func() command { return new(AcquireLock) }, variableResult},
	KindRenewLock:      {func() command { return new(RenewLock) }, variableResult},
	KindReleaseLock:    {func() command { return new(ReleaseLock) }, variableResult},
	KindExpireLock:     {func() command { return new(ExpireLock) }, nil},

	KindRewindClock: {func() command { return new(RewindClock) }, nil},

	KindPutCertificates:     {func() command { return new(PutCertificates) }, nil},
	KindPutIngressAuthority: {func() command { return new(PutIngressAuthority) }, nil},
	KindPutACMEAccount:      {func() command { return new(PutACMEAccount) }, nil},

	KindUpdateAlerts:   {func() command { return new(UpdateAlerts) }, nil},
	KindAlertDelivery:  {func() command { return new(AlertDelivery) }, nil},
	KindPutReceiver:    {func() command { return new(PutReceiver) }, nil},
	KindDeleteReceiver: {func() command { return new(DeleteReceiver) }, nil},
	KindPutSilence:     {func() command { return new(PutSilence) }, func() result { return new(alert.Silence) }},
	KindDeleteSilences: {func() command { return new(DeleteSilences) }, nil},

	KindPutVolume:    {func() command { return new(PutVolume) }, nil},
	KindDeleteVolume: {func() command { return new(DeleteVolume) }, nil},

	KindPutImage:    {func() command { return new(PutImage) }, nil},
	KindTrackImage:  {func() command { return new(TrackImage) }, nil},
	KindRemoveImage: {func() command { return new(RemoveImage) }, nil},

	KindBeginMove:      {func() command { return new(BeginMove) }, nil},
	KindAdvanceMove:    {func() command { return new(AdvanceMove) }, nil},
	KindSwitchVolumes:  {func() command { return new(SwitchVolumes) }, nil},
	KindRecordStandby:  {func() command { return new(RecordStandby) }, nil},
	KindForgetLeftover: {func() command { return new(ForgetLeftover) }, nil},

	KindPutBackupConfig: {func() command { return new(PutBackupConfig) }, nil},
	KindRecordBackups:   {func() command { return new(RecordBackups) }, nil},
	KindBeginRestore:    {func() command { return new(BeginRestore) }, nil},
	KindBeginRestores:   {func() command { return new(BeginRestores) }, nil},
	KindAdvanceRestore:  {func() command { return new(AdvanceRestore) }, nil},
	KindBeginRecovery:   {func() command { return new(BeginRecovery) }, nil},
	KindEndRecovery:     {func() command { return new(EndRecovery) }, nil},

	KindPutCSIVolume:    {func() command { return new(PutCSIVolume) }, nil},
	KindDeleteCSIVolume: {func() command { return new(DeleteCSIVolume) }, nil},
	KindPutAttachment:   {func() command { return new(PutAttachment) }, nil},

	KindCollect: {func() command { return new(Collect) }, func() result { return new(Collected) }},

	KindEraseTrash: {func() command { return new(EraseTrash) }, nil},
	KindUndelete:   {func() command { return new(Undelete) }, func() result { return new(trash.Entry) }},

	KindEnableACL: {func() command { return new(EnableACL) }, aclRow},
	KindPutACL:    {func() command { return new(PutACL) }, aclRow},
	KindDeleteACL: {func() command { return new(DeleteACL) }, nil},

	KindRevertJob:         {func() command { return new(RevertJob) }, func() result { return new(JobResult) }},
	KindTagVersion:        {func() command { return new(TagVersion) }, nil},
	KindDeploymentStatus:  {func() command { return new(DeploymentStatus) }, deploymentResult},
	KindPromoteDeployment: {func() command { return new(PromoteDeployment) }, deploymentResult},
	KindDeploymentPull:    {func() command { return new(DeploymentPull) }, deploymentResult},
	KindAllocHealth:       {func() command { return new(AllocHealth) }, deploymentResult},

	KindSettleAddresses:    {func() command { return new(SettleAddresses) }, nil},
	KindDeleteRegistration: {func() command { return new(DeleteRegistration) }, nil},

	KindIngressSettings: {func() command { return new(IngressSettings) }, func() result { return new(ConfigResult) }},
	KindTagRoutes:       {func() command { return new(TagRoutes) }, nil},

	KindSetMesh:  {func() command { return new(SetMesh) }, func() result { return new(mesh.Config) }},
	KindJoinMesh: {func() command { return new(JoinMesh) }, nil},

	KindPutNetworkPolicy:    {func() command { return new(PutNetworkPolicy) }, nil},
	KindDeleteNetworkPolicy: {func() command { return new(DeleteNetworkPolicy) }, nil},

	KindWriteObjects:  {func() command { return new(WriteObjects) }, objectsResult},
	KindDeleteObjects: {func() command { return new(WriteObjects) }, objectsResult},
}

// Apply applies an entry and returns the outcomes in the order of its commands. Each command is atomic, and all
// become visible together. If this version does not know one of the commands, or a feature level that one
// activates, nothing is applied and every outcome is a FatalError.
func (f *FSM) Apply(e Entry) []Outcome {
	out := make([]Outcome, len(e.Commands))
	for i := range e.Commands {
		if err := f.checkSupported(e.Index, &e.Commands[i]); err != nil {
			for j := range out {
				out[j] = Outcome{Index: e.Index, Err: err}
			}
			return out
		}
	}
	x := &tx{Txn: f.store.Begin(e.Index), index: e.Index, time: e.Time}
	for i := range e.Commands {
		out[i] = x.run(&e.Commands[i])
	}
	x.Publish()
	return out
}

// run applies one command, or repeats the outcome of an earlier one with its
// request id.
func (x *tx) run(c *Command) Outcome {
	if c.RequestID != "" {
		if seen := x.Request(c.RequestID); seen != nil {
			return replay(seen, c.Kind)
		}
	}
	out := Outcome{Index: x.index}
	var res result
	out.Err = x.Do(func() error {
		mark := len(x.Changes())
		cmd := kinds[c.Kind].command()
		err := decodeBody(cmd, c.Body)
		if err == nil {
			err = x.gate(c.Kind, cmd)
		}
		if err == nil {
			res, err = cmd.apply(x)
		}
		if err == nil {
			x.deriveRegistrations(x.Changes()[mark:])
			x.dropOutlivedPolicies(x.Changes()[mark:])
			err = x.boundTrash(x.Changes()[mark:])
		}
		return err
	})
	if out.Err == nil && res != nil {
		out.Value = res
	}
	if c.RequestID != "" {
		x.remember(c, out)
	}
	return out
}

// decodeBody decodes a command. It validates the msgpack structure first, so that a corrupt length cannot cause a
// huge allocation.
func decodeBody(cmd command, body []byte) error {
	if err := message.Check(body); err != nil {
		return model.Errorf(model.CodeInternal, "command cannot be decoded: %w", err)
	}
	rest, err := cmd.UnmarshalMsg(body)
	if err != nil {
		return model.Errorf(model.CodeInternal, "command cannot be decoded: %w", err)
	}
	if len(rest) > 0 {
		return model.Errorf(model.CodeInternal, "command cannot be decoded: %d bytes too many", len(rest))
	}
	return nil
}

// Snapshot returns the current state for writing: taking it costs nothing, and
// WriteTo streams it while later entries are applied.
func (f *FSM) Snapshot() io.WriterTo { return f.store.Snapshot() }

// Restore replaces the state by a snapshot that was written before. On failure
// the state is as it was; a FatalError tells that a newer version wrote it.
func (f *FSM) Restore(r io.Reader) error {
	err := f.store.Restore(r)
	if errors.Is(err, state.ErrSnapshotNewer) {
		return &FatalError{err.Error() + ": upgrade this server"}
	}
	return err
}
