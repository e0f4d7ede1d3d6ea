package msg

import (
	"cmp"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

// Permissions that many methods share.
var (
	nodeRead      = rpc.Can(acl.Node, acl.Read)
	nodeWrite     = rpc.Can(acl.Node, acl.Write)
	operatorRead  = rpc.Can(acl.Operator, acl.Read)
	operatorWrite = rpc.Can(acl.Operator, acl.Write)
)

// These helpers require a capability in a namespace. They differ in how the namespace is found; see rpc.Scope.
func named(anyOf ...acl.Capability) rpc.Needs  { return rpc.Can(acl.Namespace, anyOf...) }
func object(anyOf ...acl.Capability) rpc.Needs { return named(anyOf...).In(rpc.ScopeObject) }
func list(anyOf ...acl.Capability) rpc.Needs   { return named(anyOf...).In(rpc.ScopeList) }
func rows(anyOf ...acl.Capability) rpc.Needs   { return named(anyOf...).In(rpc.ScopeRows) }

func when(is bool, then, usual rpc.Needs) rpc.Needs {
	if is {
		return then
	}
	return usual
}

// Needs implements rpc.Varying. A node, evaluation or deployment ID can select allocations of any namespace, so
// each row is checked.
func (r *AllocListRequest) Needs(usual rpc.Needs) rpc.Needs {
	return when(r.NodeID != "" || r.EvalID != "" || r.DeploymentID != "", usual.In(rpc.ScopeRows), usual)
}

// Needs implements rpc.Varying. A query by allocation is checked against that allocation's namespace.
func (r *ServiceQuery) Needs(usual rpc.Needs) rpc.Needs {
	return when(r.AllocID != "", usual.In(rpc.ScopeRows), usual)
}

// Needs implements rpc.Varying. Collecting a single allocation needs a capability in its namespace, not on the
// node.
func (r *ClientGCRequest) Needs(usual rpc.Needs) rpc.Needs {
	return when(r.AllocID != "", object(acl.SubmitJob, acl.GCAllocation).Audited(), usual)
}

// Needs implements rpc.Varying. Purging a job needs a stronger capability than stopping it.
func (r *JobDeregisterRequest) Needs(usual rpc.Needs) rpc.Needs {
	return when(r.Purge, named(acl.SubmitJob, acl.PurgeJob), usual)
}

// Needs implements rpc.Varying. Failing a deployment needs a different capability than pausing or resuming it.
func (r *DeploymentStatusRequest) Needs(usual rpc.Needs) rpc.Needs {
	return when(r.Status == model.DeploymentFailed, object(acl.SubmitJob, acl.FailDeployment), usual)
}

// Needs implements rpc.Varying: a request without Meta only reads.
func (r *NodeMetaRequest) Needs(usual rpc.Needs) rpc.Needs {
	return when(len(r.Meta) == 0, nodeRead, usual)
}

// Needs implements rpc.Varying. A server that removes itself (Leaving) has no token, so its certificate authorizes it. Users
// cannot abuse that, because no HTTP route sets Leaving.
func (r *RaftPeerRequest) Needs(usual rpc.Needs) rpc.Needs {
	return when(r.Leaving, rpc.ServerOnly, usual)
}

// Needs implements rpc.Varying. If the field Within is set, the request was forwarded by another region, which has already
// checked the token. Users cannot abuse that, because no HTTP route sets Within.
func (r *KeyringRequest) Needs(usual rpc.Needs) rpc.Needs {
	return when(r.Within, rpc.ServerOnly, usual)
}

// Blocks implements rpc.Blocking.
func (o *QueryOptions) Blocks() bool { return o.MinIndex > 0 }

// Credential implements rpc.Credited.
func (o *QueryOptions) Credential() rpc.Credential { return rpc.Credential{Secret: o.AuthToken} }

// Credential implements rpc.Credited.
func (o *WriteOptions) Credential() rpc.Credential {
	return rpc.Credential{Secret: o.AuthToken, From: o.From}
}

func (o *QueryOptions) dropToken() { o.AuthToken = "" }
func (o *WriteOptions) dropToken() { o.AuthToken = "" }

// Start unwraps the request from the first message of a stream. Any other req is returned unchanged.
func Start(req any) any {
	switch r := req.(type) {
	case *ExecInput:
		return cmp.Or(r.Start, new(ExecStart))
	case *ForwardData:
		return cmp.Or(r.Start, new(ForwardStart))
	case *ImageLoadPart:
		return cmp.Or(r.Start, new(ImageLoadStart))
	}
	return req
}

// DropToken takes the secret out of a request that goes to a node.
func DropToken(req any) {
	if r, ok := Start(req).(interface{ dropToken() }); ok {
		r.dropToken()
	}
}

// OwnKey scopes the request ID to its caller. Otherwise one tenant could use up the ID of another's write, or
// learn its outcome.
func (o *WriteOptions) OwnKey(owner string) {
	if o.RequestID != "" && !strings.HasPrefix(o.RequestID, owner+"/") {
		o.RequestID = owner + "/" + acl.Digest(o.RequestID)
	}
}
