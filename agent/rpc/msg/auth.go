package msg

import (
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model/acl"
)

//go:generate go tool msgp -file auth.go -tests=false -io=false

var (
	// AuthResolve tells a client agent whom a secret stands for.
	AuthResolve = rpc.Method[AuthResolveRequest, AuthResolveResponse]{Name: "Auth.Resolve", Idempotent: true, Inside: true, Needs: rpc.NodeOnly}
	// AuthIndex tells a server how far it must have applied the log before it calls a token unknown.
	AuthIndex = rpc.Method[Empty, WriteMeta]{Name: "Auth.Index", Forward: rpc.Leader, Idempotent: true, Inside: true, Needs: rpc.ServerOnly}
)

// AuthResolveRequest names a secret; "" is the anonymous caller.
type AuthResolveRequest struct {
	Secret string
	// Always has the secret checked even while access control is off.
	Always bool
}

// AuthResolveResponse has no Principal while access control is off.
type AuthResolveResponse struct{ Principal *acl.Principal }
