package rpc

import (
	"context"
	"crypto/tls"
	"net"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	"github.com/steppe-project/steppe/agent/rpc/authority"
	"github.com/steppe-project/steppe/agent/rpc/port"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/join"
)

// Peer describes the sender of a request.
type Peer struct {
	// Local is true for a call from the same process.
	Local bool
	// Addr is the sender's address, "" when Local.
	Addr string
	// Name is the common name of the peer's certificate: an agent ID if it was derived from the cluster key, or ""
	// without encryption. Any agent could mint a certificate with any name, so Name must not be used for
	// authorization.
	Name string
	// Region is the region named in the peer's certificate. It is "" if the connection is unencrypted, or if the operator supplied
	// the certificates.
	Region string
	// Role says whether the peer is a server or a client. It is RoleAny if the certificate cannot prove that, because clients
	// hold the key of its CA too.
	Role Role
	// AgentID is the peer's agent ID if its certificate comes from the cluster's own CA, and otherwise "".
	AgentID string
}

// Role is what a peer's certificate proves.
type Role uint8

// The roles.
const (
	// RoleAny is a peer whose certificate cannot tell a server from a client, or has none.
	RoleAny Role = iota
	RoleClient
	RoleServer
)

type principalCtx struct{}

// WithPrincipal returns a context that carries the request's authenticated caller.
func WithPrincipal(ctx context.Context, p *acl.Principal) context.Context {
	return context.WithValue(ctx, principalCtx{}, p)
}

// unguarded is the principal when no guard has set one, which means that access control is off.
var unguarded = &acl.Principal{Kind: acl.KindAnonymous, Management: true}

// PrincipalOf returns the authenticated caller of the request in ctx. It is never nil.
func PrincipalOf(ctx context.Context) *acl.Principal {
	if p, ok := ctx.Value(principalCtx{}).(*acl.Principal); ok {
		return p
	}
	return unguarded
}

// Party returns the key under which a principal counts against shared concurrency limits. All tasks of a namespace share one
// key, because a job can have any number of identities.
func Party(who *acl.Principal) string {
	if who.Workload != nil {
		return "tasks of " + who.Workload.Namespace
	}
	if who.Account != nil {
		return "tasks of " + who.Account.Namespace
	}
	return "token " + who.ID
}

type peerCtx struct{}

func withPeer(ctx context.Context, p Peer) context.Context {
	return context.WithValue(ctx, peerCtx{}, p)
}

// PeerOf returns the sender of the request that ctx belongs to. The result has Local set unless the request came over the network.
func PeerOf(ctx context.Context) Peer {
	if p, ok := ctx.Value(peerCtx{}).(Peer); ok {
		return p
	}
	return Peer{Local: true}
}

// peerOf extracts the Peer from a gRPC context.
func peerOf(ctx context.Context) Peer {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return Peer{}
	}
	out := Peer{Addr: p.Addr.String()}
	if info, ok := p.AuthInfo.(connInfo); ok {
		out.Name = info.name
		out.Region = info.region
		out.Role = info.role
		out.AgentID = info.agentID
	}
	return out
}

// connInfo holds the peer details from the connection's handshake.
type connInfo struct {
	name, region, agentID string
	role                  Role
}

var roles = map[string]Role{join.Client: RoleClient, join.Server: RoleServer}

// AuthType implements credentials.AuthInfo.
func (connInfo) AuthType() string { return "steppe" }

// connCredentials tells gRPC to skip its handshake, because package port has already encrypted and authenticated
// the connection.
type connCredentials struct{}

func infoOf(c net.Conn) connInfo {
	if t, ok := c.(*tls.Conn); ok {
		if certs := t.ConnectionState().PeerCertificates; len(certs) > 0 {
			who := port.IdentityOf(t)
			return connInfo{role: roles[who.Role], agentID: who.ID, name: certs[0].Subject.CommonName, region: authority.RegionOf(certs[0])}
		}
	}
	return connInfo{}
}

// ClientHandshake implements credentials.TransportCredentials.
func (connCredentials) ClientHandshake(_ context.Context, _ string, c net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return c, infoOf(c), nil
}

// ServerHandshake implements credentials.TransportCredentials.
func (connCredentials) ServerHandshake(c net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return c, infoOf(c), nil
}

// Info implements credentials.TransportCredentials.
func (connCredentials) Info() credentials.ProtocolInfo {
	return credentials.ProtocolInfo{SecurityProtocol: "steppe"}
}

// Clone implements credentials.TransportCredentials.
func (c connCredentials) Clone() credentials.TransportCredentials { return c }

// OverrideServerName implements credentials.TransportCredentials.
func (connCredentials) OverrideServerName(string) error { return nil }
