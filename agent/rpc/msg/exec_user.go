package msg

import "github.com/steppe-project/steppe/agent/rpc"

// ExecCheckUser fails if the rules of an allocation's namespace forbid running a command as a user. Nodes do not know those rules.
var ExecCheckUser = rpc.Method[ExecUserRequest, Empty]{Name: "Alloc.CheckExecUser", Idempotent: true, Inside: true, Needs: rpc.NodeOnly}

// ExecUserRequest names an allocation of the calling node, and the user that `steppe exec -u` asks for.
type ExecUserRequest struct {
	NodeProof
	AllocID, User string
}
