package msg

import "github.com/steppe-project/steppe/agent/rpc"

// ExecCheckUser fails if an allocation's namespace forbids exec commands to run as the requested user. Nodes must ask a server,
// because they do not know the namespace's rules.
var ExecCheckUser = rpc.Method[ExecUserRequest, Empty]{Name: "Alloc.CheckExecUser", Idempotent: true, Inside: true, Needs: rpc.NodeOnly}

// ExecUserRequest names an allocation of the calling node, and the user that `steppe exec -u` asks for.
type ExecUserRequest struct {
	NodeProof
	AllocID, User string
}
