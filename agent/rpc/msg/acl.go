package msg

import (
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model/acl"
)

// The access control methods. The public ones do not deduplicate requests (they are not Keyed), because anybody who guessed a
// request id would get the cached response, which contains a token's secret.
var (
	ACLBootstrap = rpc.Method[ACLSecretRequest, ACLRowResponse]{Name: "ACL.Bootstrap", Forward: rpc.Leader, Needs: rpc.Public}
	ACLPut       = rpc.Method[ACLPutRequest, ACLRowResponse]{Name: "ACL.Put", Forward: rpc.Leader, Keyed: true, Needs: rpc.Management}
	ACLDelete    = rpc.Method[ACLDeleteRequest, ACLDeleteResponse]{Name: "ACL.Delete", Forward: rpc.Leader, Keyed: true, Needs: rpc.Management}
	ACLRead      = rpc.Method[ACLQuery, ACLRowsResponse]{Name: "ACL.Read", Forward: rpc.LeaderOrStale, Needs: rpc.HandlerDecides}
	ACLOneTime   = rpc.Method[ACLSecretRequest, ACLRowResponse]{Name: "ACL.OneTime", Forward: rpc.Leader, Needs: rpc.AnyToken}
	ACLInvite    = rpc.Method[NameRequest, ACLRowResponse]{Name: "ACL.Invite", Forward: rpc.Leader, Needs: rpc.Management}
	ACLExchange  = rpc.Method[ACLSecretRequest, ACLRowResponse]{Name: "ACL.Exchange", Forward: rpc.Leader, Needs: rpc.Public}
)

// ACLSecretRequest is the request for bootstrapping ACLs, for creating a one-time token, and for exchanging one.
type ACLSecretRequest struct {
	WriteOptions
	Secret string
	// Enable makes a bootstrap turn access control on.
	Enable bool
}

// ACLPutRequest creates or changes an ACL object, such as a policy or a token.
type ACLPutRequest struct {
	WriteOptions
	Row acl.Row
}

// ACLRowResponse is the ACL object as it was written.
type ACLRowResponse struct {
	WriteMeta
	Row acl.Row
}

// ACLDeleteRequest deletes an ACL object.
type ACLDeleteRequest struct {
	WriteOptions
	Noun acl.Noun
	Key  string
}

// ACLDeleteResponse is a WriteMeta that also says what the deletion leaves behind.
type ACLDeleteResponse struct {
	Index uint64
	// Remnants is set for a token or an auth method.
	Remnants []acl.Remnant `msg:",omitempty"`
}

// ACLQuery reads ACL objects: the one with the given Key, the role named RoleName, the caller's own token or policies
// (Self), or else a list.
type ACLQuery struct {
	QueryOptions
	Noun       acl.Noun
	Key        string
	RoleName   string
	Self       bool
	GlobalOnly bool
}

// Needs implements rpc.Varying. Listing auth methods is public, because a user needs the list to log in and may
// hold an expired token.
func (r *ACLQuery) Needs(usual rpc.Needs) rpc.Needs {
	return when(r.Noun == acl.AuthMethods && r.Key == "" && r.RoleName == "", rpc.Public, usual)
}

// ACLRowsResponse lists the ACL objects that the caller may see.
type ACLRowsResponse struct {
	QueryMeta
	Rows []acl.Row
}

// ACLLoginRequest is a step of a login.
type ACLLoginRequest struct {
	WriteOptions
	Login acl.Login
}

// ACLAuthURLResponse has the URL at which a user logs in with a browser.
type ACLAuthURLResponse struct{ AuthURL string }

// Logins.
var (
	ACLLogin        = rpc.Method[ACLLoginRequest, ACLRowResponse]{Name: "ACL.Login", Forward: rpc.Leader, Needs: rpc.Public}
	ACLAuthURL      = rpc.Method[ACLLoginRequest, ACLAuthURLResponse]{Name: "ACL.AuthURL", Forward: rpc.Leader, Idempotent: true, Needs: rpc.Public.Unaudited()}
	ACLCompleteAuth = rpc.Method[ACLLoginRequest, ACLRowResponse]{Name: "ACL.CompleteAuth", Forward: rpc.Leader, Needs: rpc.Public}
)
