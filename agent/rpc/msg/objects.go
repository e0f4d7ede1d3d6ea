package msg

import (
	"cmp"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model"
)

// This file identifies the object that each request refers to, for permission checks.

func byName(name string) rpc.Object     { return rpc.Object{Kind: rpc.ObjectName, Key: name} }
func byAlloc(id string) rpc.Object      { return rpc.Object{Kind: rpc.ObjectAlloc, Key: id} }
func byDeployment(id string) rpc.Object { return rpc.Object{Kind: rpc.ObjectDeployment, Key: id} }

func byJob(job *model.Job) rpc.Object {
	if job == nil {
		return rpc.Object{}
	}
	return byName(cmp.Or(job.Namespace, model.DefaultNamespace))
}

func nodeIDOf(n *model.Node) []string {
	if n == nil {
		return nil
	}
	return []string{n.ID}
}

// Object implements rpc.ObjectRequest.
func (r *JobRegisterRequest) Object() rpc.Object { return byJob(r.Job) }

// Object implements rpc.ObjectRequest.
func (r *JobPlanRequest) Object() rpc.Object { return byJob(r.Job) }

// Object implements rpc.ObjectRequest.
func (r *NameRequest) Object() rpc.Object { return byName(r.Name) }

// Object implements rpc.ObjectRequest.
func (r *NodePoolUpsertRequest) Object() rpc.Object {
	if r.Pool == nil {
		return rpc.Object{}
	}
	return byName(r.Pool.Name)
}

// Object implements rpc.ObjectRequest.
func (r *ExplainRequest) Object() rpc.Object {
	switch r.Kind {
	case ExplainJob:
		return byName(r.RequestNamespace())
	case ExplainEval:
		return rpc.Object{Kind: rpc.ObjectEval, Key: r.ID}
	}
	return byAlloc(r.ID)
}

// Object implements rpc.ObjectRequest.
func (r *DeploymentStatusRequest) Object() rpc.Object { return byDeployment(r.DeploymentID) }

// Object implements rpc.ObjectRequest.
func (r *DeploymentPromoteRequest) Object() rpc.Object { return byDeployment(r.DeploymentID) }

// Object implements rpc.ObjectRequest.
func (r *AllocHealthRequest) Object() rpc.Object { return byDeployment(r.DeploymentID) }

// Object implements rpc.ObjectRequest.
func (r *AllocStopRequest) Object() rpc.Object { return byAlloc(r.AllocID) }

// Object implements rpc.ObjectRequest.
func (r *AllocFileRequest) Object() rpc.Object { return byAlloc(r.AllocID) }

// Object implements rpc.ObjectRequest.
func (r *AllocLogsRequest) Object() rpc.Object { return byAlloc(r.AllocID) }

// Object implements rpc.ObjectRequest.
func (r *OutputRequest) Object() rpc.Object { return byAlloc(r.AllocID) }

// Object implements rpc.ObjectRequest.
func (r *AllocRestartRequest) Object() rpc.Object { return byAlloc(r.AllocID) }

// Object implements rpc.ObjectRequest.
func (r *AllocSignalRequest) Object() rpc.Object { return byAlloc(r.AllocID) }

// Object implements rpc.ObjectRequest.
func (r *ClientGCRequest) Object() rpc.Object { return byAlloc(r.AllocID) }

// Object implements rpc.ObjectRequest.
func (r *ExecStart) Object() rpc.Object { return byAlloc(r.AllocID) }

// Object implements rpc.ObjectRequest.
func (r *ForwardStart) Object() rpc.Object { return byAlloc(r.AllocID) }

// Claims implements rpc.NodeRequest.
func (p *NodeProof) Claims() (nodeIDs, allocIDs []string) { return []string{p.NodeID}, nil }

// Claims implements rpc.NodeRequest. A session belongs to the node that registers in it.
func (r *NodeUp) Claims() (nodeIDs, allocIDs []string) {
	if r.Register == nil {
		return nil, nil
	}
	return nodeIDOf(r.Register.Node), nil
}

// Claims implements rpc.NodeRequest.
func (r *NodeRegisterRequest) Claims() (nodeIDs, allocIDs []string) { return nodeIDOf(r.Node), nil }

// Claims implements rpc.NodeRequest.
func (r *NodeAwayRequest) Claims() (nodeIDs, allocIDs []string) { return []string{r.NodeID}, nil }

// Claims implements rpc.NodeRequest.
func (r *IdentityRequest) Claims() (nodeIDs, allocIDs []string) { return []string{r.NodeID}, nil }

// Claims implements rpc.NodeRequest.
func (r *NodeMayBeginRequest) Claims() (nodeIDs, allocIDs []string) { return nil, r.AllocIDs }

// Claims implements rpc.NodeRequest.
func (r *WithdrawnRequest) Claims() (nodeIDs, allocIDs []string) { return nil, []string{r.AllocID} }

// Claims implements rpc.NodeRequest. It names no node to check against the caller, because any node may have a token resolved.
func (r *AuthResolveRequest) Claims() (nodeIDs, allocIDs []string) { return nil, nil }
