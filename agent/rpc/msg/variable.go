package msg

import (
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model"
)

//go:generate go tool msgp -file variable.go -tests=false -io=false

// readsSecret makes the audit log record who has read a variable's value.
var readsSecret = rpc.HandlerDecides.Audited()

// Methods that users call.
var (
	VariableGet     = rpc.Method[IDQuery, VariablesResponse]{Name: "Variables.Read", Forward: rpc.LeaderOrStale, Needs: readsSecret}
	VariableList    = rpc.Method[VariableListRequest, VariablesResponse]{Name: "Variables.List", Forward: rpc.LeaderOrStale, Needs: rpc.HandlerDecides}
	VariableHistory = rpc.Method[IDQuery, VariablesResponse]{Name: "Variables.History", Forward: rpc.LeaderOrStale, Needs: readsSecret}
	VariablePut     = rpc.Method[VariableRequest, VariableResponse]{Name: "Variables.Put",
		Forward: rpc.Leader, Keyed: true, Needs: rpc.HandlerDecides.Undoable()}
	VariableDelete  = rpc.Method[VariableRequest, VariableResponse]{Name: "Variables.Delete", Forward: rpc.Leader, Keyed: true, Needs: rpc.HandlerDecides}
	VariableAcquire = rpc.Method[VariableRequest, VariableResponse]{Name: "Variables.AcquireLock",
		Forward: rpc.Leader, Keyed: true, Needs: rpc.HandlerDecides}
	VariableRenew = rpc.Method[VariableRequest, VariableResponse]{Name: "Variables.RenewLock",
		Forward: rpc.Leader, Idempotent: true, Needs: rpc.HandlerDecides}
	VariableRelease = rpc.Method[VariableRequest, VariableResponse]{Name: "Variables.ReleaseLock",
		Forward: rpc.Leader, Keyed: true, Needs: rpc.HandlerDecides}
	VariableKeyExport = rpc.Method[VariableKeyRequest, VariableKeyResponse]{Name: "Variables.KeyExport",
		Forward: rpc.Leader, Idempotent: true, Needs: rpc.Management}
	VariableKeyImport = rpc.Method[VariableKeyRequest, VariableKeyResponse]{Name: "Variables.KeyImport",
		Forward: rpc.Leader, Idempotent: true, Needs: rpc.Management}
)

// The methods between servers.
var (
	// VariableKeyGive sends another server the key that encrypts variables. It returns once the key is on that server's disk.
	VariableKeyGive = rpc.Method[VariableKeyRequest, Empty]{Name: "Variables.KeyGive", Idempotent: true, Inside: true, Needs: rpc.ServerOnly}
	// VariableKeyAsk asks the receiver to send a key to a Raft member with VariableKeyGive. The response does not
	// carry the key, because some clusters cannot tell whether the caller is a server or a client.
	VariableKeyAsk = rpc.Method[VariableKeyAskRequest, Empty]{Name: "Variables.KeyAsk", Idempotent: true, Inside: true, Needs: rpc.ServerOnly}
	// LeaderTurn forwards to the leader a node's request for permission to restart tasks (RestartTurn). The forwarding server
	// has already checked the node's certificate.
	LeaderTurn = rpc.StreamMethod[RestartTurnRequest, Empty]{Name: "Watch.LeaderTurn", Forward: rpc.Leader, Inside: true, Needs: rpc.ServerOnly}
	// WatchIndex is the index of the last change of anything that nodes watch.
	WatchIndex = rpc.Method[Empty, WriteMeta]{Name: "Watch.Index", Forward: rpc.Leader, Idempotent: true, Inside: true, Needs: rpc.ServerOnly}
)

// Methods that nodes call.
var (
	// NodeWatch carries all queries of a node, and their answers whenever they change.
	NodeWatch = rpc.StreamMethod[WatchUp, WatchDown]{Name: "Watch.Stream", Inside: true, Needs: rpc.NodeOnly}
	// RestartTurn asks the leader for permission to restart an allocation's tasks after a template change. The answer
	// comes when the group's max_parallel allows it, and the permission lasts until the stream ends.
	RestartTurn = rpc.StreamMethod[RestartTurnRequest, Empty]{Name: "Watch.RestartTurn", Inside: true, Needs: rpc.NodeOnly}
	// RegistryLoginGet gives a node the login for the image of one of its tasks.
	RegistryLoginGet = rpc.Method[RegistryLoginRequest, RegistryLogin]{Name: "Variables.RegistryLogin", Idempotent: true, Inside: true, Needs: rpc.NodeOnly}
)

// VariablesResponse carries a list of variables without their items, or one variable or its history with items.
type VariablesResponse struct {
	QueryMeta
	Variables []*model.Variable
}

// VariableRequest writes, deletes or locks a variable. CAS, when set, is the ModifyIndex that it
// must have; 0 = it must not exist.
type VariableRequest struct {
	WriteOptions
	Path  string
	Items map[string]string
	CAS   *uint64
	Lock  *model.VariableLock `msg:",omitempty"`
	// Forever erases a deleted variable instead of moving it to the trash.
	Forever bool `msg:",omitempty"`
}

// VariableResponse is the variable as written or, if Conflict is set, the current one that failed the
// check-and-set.
type VariableResponse struct {
	WriteMeta
	Variable *model.Variable
	Conflict bool
	// Locking is model.LockHeld or model.LockLost if a lock caused the conflict.
	Locking string `msg:",omitempty"`
	// Warning is set if the variable backs a Kubernetes ConfigMap or Secret, and the jobs that use it could not be updated to
	// its new keys. It gives the reason.
	Warning string `msg:",omitempty"`
}

// VariableKeyRequest imports or exports the key that encrypts variables. An import carries the key as text; an export
// leaves it empty.
type VariableKeyRequest struct {
	WriteOptions
	Secret string // not named Key, which the audit log would record
}

// VariableKeyResponse carries the key that encrypts the cluster's variables. After an import, it has only the key's ID.
type VariableKeyResponse struct {
	ID  string
	Key string `json:",omitempty"`
}

// VariableKeyAskRequest says which server lacks which key.
type VariableKeyAskRequest struct{ KeyID, ServerID string }

// The kinds of WatchQuery.
const (
	WatchVariable  = "variable"  // Name is a path; Variables is empty while it does not exist
	WatchVariables = "variables" // Name is a path prefix; the variables are listed without their items
	WatchService   = "service"   // all instances, ready or not
	WatchServices  = "services"  // one registration per service, with the union of tags
)

// WatchQuery names the variables or services that a task watches. An empty Namespace is the allocation's.
type WatchQuery struct{ AllocID, Task, Kind, Namespace, Name string }

// WatchValue answers a WatchQuery. It is shared and must not be changed.
type WatchValue struct {
	Variables []*model.Variable
	Instances []*model.ServiceRegistration
	// Denied explains why there is no value. A value may still arrive later.
	Denied string
	// Object is set if the variable's path is that of a stored ConfigMap or Secret. An empty one has no variable. Binary has
	// the keys whose values are base64.
	Object bool            `msg:",omitempty"`
	Binary map[string]bool `msg:",omitempty"`
}

// NodeProof identifies and authenticates the calling node.
type NodeProof struct{ NodeID, SecretID string }

// WatchUp is a message with which a node adds and removes watches of variables and services.
type WatchUp struct {
	NodeProof
	Add  []WatchAdd
	Drop []uint64
}

// WatchAdd is a new watch query, with the id that the node has chosen for it.
type WatchAdd struct {
	ID    uint64
	Query WatchQuery
}

// WatchDown carries the answers that changed. Answers from the same state index come in one message, unless that
// would be very large.
type WatchDown struct{ Answers []WatchAnswer }

// WatchAnswer is the value of one query.
type WatchAnswer struct {
	ID    uint64
	Value *WatchValue
	// Failed means that Denied reports a server error, so the node keeps the previous value.
	Failed bool
}

// RestartTurnRequest asks for permission to restart an allocation's tasks. Held is set to reclaim a permission that
// an earlier leader granted.
type RestartTurnRequest struct {
	NodeProof
	AllocID string
	Held    bool
	// Change marks a restart that applies changed variables. It waits while another instance is failing after such
	// a change.
	Change bool `msg:",omitempty"`
}

// RegistryLoginRequest names a task's image, after interpolation.
type RegistryLoginRequest struct {
	NodeProof
	AllocID, Task, Image string
}

// RegistryLogin is empty when the cluster has none for the registry.
type RegistryLogin struct{ Username, Password string }
