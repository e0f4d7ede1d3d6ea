package msg

import "github.com/steppe-project/steppe/agent/rpc"

// The calls of the login page. Their requests carry the visitor's proof, so they need no token beside it.
var (
	LoginVisit = rpc.Method[LoginRequest, LoginResponse]{Name: "Login.Visit", Forward: rpc.Leader, Idempotent: true, Needs: rpc.Public.Unaudited()}
	LoginEnd   = rpc.Method[LoginRequest, Empty]{Name: "Login.End", Forward: rpc.Leader, Idempotent: true, Needs: rpc.Public}
)

// LoginRequest identifies a visitor by a token's Secret, or else by the Session of an earlier answer.
type LoginRequest struct {
	WriteOptions
	// Page is the host name at which the visitor has found the login page.
	Page            string
	Secret, Session string
	// Disposable is set if the token was made for this login alone.
	Disposable bool
	// Host, if set, asks for a pass. State is as in pass.Proof.
	Host, State string
}

// LoginResponse answers a LoginRequest. Name is empty if the visitor is not known, and Pass if the host does not admit them.
type LoginResponse struct {
	Name, Session, Pass string
	// Expires is when the session and the pass end, in Unix seconds.
	Expires int64
}
