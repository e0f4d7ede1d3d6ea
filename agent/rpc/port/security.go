package port

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/agent/rpc/authority"
	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/model"
)

// KeyBytes is the length of a cluster key.
const KeyBytes = authority.KeyBytes

// Security encrypts and authenticates connections between agents, both ways:
//
//   - Plaintext: nothing, for development and trusted networks;
//   - FromKey: from the cluster's gossip key. Every agent derives the same certificate authority from it
//     and mints itself a certificate at start, so whoever holds the key is in and nobody else;
//   - FromKey, then SetOwn: certificates of the cluster's own authority, which name a role;
//   - FromFiles: certificates an operator made.
type Security struct {
	material atomic.Pointer[material]
	agentID  string   // for SetKeys; "" unless made by FromKey
	region   string   // this agent's region; "" if regions are not checked
	standing sync.Map // the set of open connections (*provenConn)
	dialer   Dialer   // nil for TCP

	mu          sync.Mutex
	sharedLeaf  tls.Certificate
	sharedRoots *x509.CertPool
	own         *Own
}

// material is the TLS configuration for handshakes. A nil server means plaintext.
type material struct {
	// client returns the configuration for dialling an agent in a region.
	client func(region string) *tls.Config
	// server is for incoming RPC connections, and raft for incoming Raft connections.
	server, raft *tls.Config
	own          *Own
	// rolesByName is set if only servers have ServerName in their certificates, so that the name proves the role.
	rolesByName bool
}

// Plaintext returns a Security that neither encrypts nor authenticates.
func Plaintext() *Security {
	s := new(Security)
	s.material.Store(&material{})
	return s
}

// Dialer opens connections, as a net.Dialer does.
type Dialer interface {
	DialContext(ctx context.Context, network, addr string) (net.Conn, error)
}

// PlaintextOver is Plaintext on another network than the machine's.
func PlaintextOver(d Dialer) *Security {
	s := Plaintext()
	s.dialer = d
	return s
}

// Encrypted reports whether connections are encrypted.
func (s *Security) Encrypted() bool { return s.material.Load().server != nil }

// FromKey returns the Security of an agent in a cluster with the given key, which is KeyBytes long. Federated
// regions share the key, so each certificate names its region: an agent cannot mistake a peer from another region
// for a local one.
func FromKey(key []byte, agentID, region string) (*Security, error) {
	s := &Security{agentID: agentID, region: region}
	if err := s.SetKeys(key); err != nil {
		return nil, err
	}
	return s, nil
}

// SetKeys rotates the cluster key. This agent's certificate is derived from primary, and peers with any of the
// keys are accepted. Established connections are not affected. s must have been made by FromKey.
func (s *Security) SetKeys(primary []byte, others ...[]byte) error {
	roots := x509.NewCertPool()
	ca, err := authority.Derive(primary)
	if err != nil {
		return err
	}
	roots.AddCert(ca.Cert)
	for _, k := range others {
		other, err := authority.Derive(k)
		if err != nil {
			return err
		}
		roots.AddCert(other.Cert)
	}
	leaf, err := ca.Mint(s.agentID, s.region)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sharedLeaf, s.sharedRoots = leaf, roots
	s.rebuild()
	return nil
}

// Files names an operator's PEM certificate files.
type Files struct {
	CA, Cert, Key string
	// VerifyServer requires the certificate of every dialled server to carry the ServerName of its region, so that
	// a client cannot pose as a server, nor a server as one of another region.
	VerifyServer bool
	// Region is this agent's region.
	Region string
}

// ServerName returns the DNS name that the certificates of a region's servers carry, following Nomad's convention.
func ServerName(region string) string { return "server." + region + ".nomad" }

// FromFiles reads certificates. Both sides must be signed by the CA.
func FromFiles(f Files) (*Security, error) {
	s := &Security{region: f.Region}
	return s, s.SetFiles(f)
}

// SetFiles reloads the certificates. Established connections are not affected, and on failure nothing changes.
func (s *Security) SetFiles(f Files) error {
	pem, err := os.ReadFile(f.CA)
	if err != nil {
		return model.Errorf(model.CodeInvalid, "tls ca_file: %w", err)
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(pem) {
		return model.Errorf(model.CodeInvalid, "tls ca_file %s holds no certificate", f.CA)
	}
	leaf, err := tls.LoadX509KeyPair(f.Cert, f.Key)
	if err != nil {
		return model.Errorf(model.CodeInvalid, "tls cert_file, key_file: %w", err)
	}
	anyAgent := peerCheck{roots: roots, stranger: "is not trusted by this agent's tls ca_file"}
	m := newMaterial(leaf, anyAgent, func(region string) peerCheck {
		check := anyAgent
		if f.VerifyServer && region != "" {
			check.name = ServerName(region)
		}
		return check
	}, f.Region)
	m.rolesByName = f.VerifyServer
	s.material.Store(m)
	return nil
}

const strangerKey = "belongs to another cluster: its encrypt key differs (one of the two may have missed a key rotation), " +
	"or it has tls certificates and this one has none"

// peerCheck holds the requirements for a peer's certificate. Empty fields are not checked.
type peerCheck struct {
	roots    *x509.CertPool
	own      *Own
	server   bool   // a certificate from the cluster's own authority must have the server role
	name     string // the required DNS name
	region   string // the required region
	stranger string // error text after "the agent at ADDR", if the certificate's CA is untrusted
}

// newMaterial builds the client and server TLS configurations. dialled returns the check for a server of a region.
// Raft peers must be servers of raftRegion.
func newMaterial(leaf tls.Certificate, anyAgent peerCheck, dialled func(region string) peerCheck, raftRegion string) *material {
	incoming := func(check peerCheck) *tls.Config {
		return &tls.Config{
			MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{leaf},
			ClientAuth: tls.RequireAnyClientCert, VerifyConnection: check.verify,
			// Disable session resumption, so that a peer cannot use a ticket from before a key rotation to skip authentication.
			SessionTicketsDisabled: true,
		}
	}
	return &material{
		client: func(region string) *tls.Config {
			return &tls.Config{
				MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{leaf},
				// VerifyConnection checks the chain instead, because agents are dialled by address and an
				// untrusted peer needs a readable error.
				InsecureSkipVerify: true, VerifyConnection: dialled(region).verify,
			}
		},
		server: incoming(anyAgent),
		raft:   incoming(dialled(raftRegion)),
	}
}

// strangerError reports a peer whose certificate is untrusted or has the wrong identity.
type strangerError struct{ text string }

func (e *strangerError) Error() string { return e.text }

func (p peerCheck) verify(cs tls.ConnectionState) error {
	if len(cs.PeerCertificates) == 0 {
		return &strangerError{"sent no certificate"}
	}
	if p.own != nil && (p.own.Stage == StageOwn || p.own.claims(cs.PeerCertificates[0])) {
		return p.verifyOwn(cs.PeerCertificates[0])
	}
	rest := x509.NewCertPool()
	for _, c := range cs.PeerCertificates[1:] {
		rest.AddCert(c)
	}
	_, err := cs.PeerCertificates[0].Verify(x509.VerifyOptions{
		Roots: p.roots, Intermediates: rest, DNSName: p.name, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny},
	})
	if errors.As(err, new(x509.UnknownAuthorityError)) {
		if p.stranger == strangerKey && authority.IdentityOf(cs.PeerCertificates[0]).Role != "" {
			return &strangerError{"belongs to a secured cluster, of which this agent has no certificate: " +
				"run steppe join with a token of steppe join-token create -agent ID"}
		}
		return &strangerError{p.stranger}
	}
	if err != nil {
		return err
	}
	if is := authority.RegionOf(cs.PeerCertificates[0]); p.region != "" && is != p.region {
		return &strangerError{fmt.Sprintf("belongs to region %q, not %q", is, p.region)}
	}
	return nil
}

// Dial connects to the server at addr (host:port) for gRPC and completes the TLS handshake, if any. The server
// must belong to region; "" means this agent's region.
func (s *Security) Dial(ctx context.Context, addr, region string) (net.Conn, error) {
	region = cmp.Or(region, s.region)
	return s.dial(ctx, addr, region, 0)
}

// dial connects to an agent and runs the handshake. kind is the protocol byte to send first, or 0 for gRPC, which needs none.
func (s *Security) dial(ctx context.Context, addr, region string, kind byte) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, DialTimeout)
	defer cancel()
	d := s.dialer
	if d == nil {
		d = &net.Dialer{KeepAliveConfig: keepAlive, Control: setUnackedTimeout}
	}
	nc, err := d.DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	out, err := s.greet(ctx, nc, region, kind)
	if err != nil {
		_ = nc.Close() // the handshake error is more useful
		return nil, err
	}
	return out, nil
}

func (s *Security) greet(ctx context.Context, nc net.Conn, region string, kind byte) (net.Conn, error) {
	if kind != 0 {
		if _, err := nc.Write([]byte{kind}); err != nil {
			return nil, err
		}
	}
	m := s.material.Load()
	if m.client == nil {
		return nc, nil
	}
	tc := tls.Client(&provenConn{Conn: nc, security: s}, m.client(region))
	if err := tc.HandshakeContext(ctx); err != nil {
		return nil, explainHandshake(nc.RemoteAddr().String(), err)
	}
	s.track(tc, m)
	return tc, nil
}

// explainHandshake turns common handshake failures into readable errors.
func explainHandshake(addr string, err error) error {
	var stranger *strangerError
	switch {
	case errors.As(err, &stranger):
		return fmt.Errorf("the agent at %s %s", addr, stranger.text)
	case errors.As(err, new(tls.RecordHeaderError)), errtext.IsTLSAlert(err, tls.AlertError(alertNoEncryption)):
		return fmt.Errorf("the agent at %s does not encrypt: it has no encrypt key or tls certificates, this one has", addr)
	case errors.Is(err, io.EOF), errors.Is(err, unix.ECONNRESET):
		return fmt.Errorf("the agent at %s closed the connection during the handshake: it may belong to another cluster, or be out of connections", addr)
	}
	return fmt.Errorf("handshake with the agent at %s: %w", addr, err)
}

// keepAlive holds TCP keep-alive settings that detect a dead machine in about three seconds.
var keepAlive = net.KeepAliveConfig{Enable: true, Idle: probeInterval, Interval: probeInterval, Count: probeCount}
