// Package certs keeps the certificates of a running agent: it loads and renews them, and on a server issues those of
// machines that join. The files and the protocol are in agent/trust, which steppe join uses too.
package certs

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/steppe-project/steppe/agent/client"
	"github.com/steppe-project/steppe/agent/config"
	"github.com/steppe-project/steppe/agent/consensus"
	"github.com/steppe-project/steppe/agent/consensus/datadir"
	"github.com/steppe-project/steppe/agent/gossip"
	"github.com/steppe-project/steppe/agent/keyring"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/authority"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/rpc/port"
	"github.com/steppe-project/steppe/agent/trust"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/join"
)

const (
	// renewEvery is the interval between certificate renewals. It is far shorter than a certificate's lifetime. Unlike renewing
	// near the expiry date, a fixed interval works even if the machine's clock is wrong.
	renewEvery = time.Hour
	lookEvery  = 2 * time.Second // how often to check the files, and to retry a failed renewal
	// renewCutOff is the renewal interval of a client that has no session with a server.
	renewCutOff = 10 * time.Second
	// firstLook is the delay before the certificates are first checked after the agent starts. The delay then doubles up to lookEvery.
	firstLook = 50 * time.Millisecond
	// StampFile holds the timestamp that this server last put into its signed gossip. The next one must be higher, even if the
	// clock was set back.
	StampFile = "gossip-stamp"
)

// Keeper holds an agent's certificates: those that the operator configured, the one that the cluster's CA issued to the agent
// and, on a server, the CA itself.
type Keeper struct {
	Config            *config.Config
	ID, Name          string
	HTTPAddr, RPCAddr string // as advertised
	DataDir           *datadir.Dir
	Ring              *keyring.Ring
	Now               func() time.Time
	Log               *slog.Logger
	// Servers returns the RPC addresses of the region's servers.
	Servers func() []string
	// Removed is true while the cluster has removed this agent. OnRemoval sets it, and OnRenewal clears it.
	Removed   *atomic.Bool
	OnRemoval func()
	OnRenewal func() error

	// These fields are set by Open.
	Dir      trust.Dir
	Security *port.Security

	// These parts of the agent need the certificates, so they are set later, but before Run.
	Pool        *rpc.Pool
	Gossip, WAN *gossip.Pool
	Store       *state.Store    // nil unless the agent is a server
	Raft        *consensus.Host // likewise
	Client      *client.Client  // nil unless the agent is a client

	// Only the Keeper writes these fields. Other code may read them.
	Own     atomic.Pointer[port.Own]      // nil if the agent has no certificate from the cluster's CA
	CA      atomic.Pointer[authority.Own] // nil on a client
	Seal    *gossip.Seal
	Refusal atomic.Pointer[string] // why the servers refuse to renew the certificate

	mu        sync.Mutex // serializes certificate changes
	keys      atomic.Pointer[generation]
	known     atomic.Pointer[knownServers]
	httpCerts atomic.Pointer[tls.Config]
	// theirs is the fingerprint (see fileMarks) of the files named in the tls block, and ours that of the agent's own
	// certificate. Both are taken before the files are first read, so that a change during the agent's start is noticed.
	theirs, ours string
}

// Stage returns the agent's progress in the migration from authenticating with the shared gossip key to using certificates from
// the cluster's CA.
func (k *Keeper) Stage() port.Stage {
	if own := k.Own.Load(); own != nil {
		return own.Stage
	}
	return port.StageShared
}

// Identity returns the agent's identity as stated in its certificate.
func (k *Keeper) Identity() authority.Identity {
	if k.Config.Server.Enabled {
		return authority.Identity{ID: k.ID, Role: join.Server, Region: k.Config.Region}
	}
	return authority.Identity{ID: k.ID, Role: join.Client, Region: k.Config.Region}
}

// Load loads the certificate files and puts them to use. A server re-signs its certificate and keeps it
// in memory, so that a full disk cannot make it expire. Once the agent is running, the caller holds mu.
func (k *Keeper) Load() error {
	if k.Config.TLS.RPC {
		return nil
	}
	own, err := k.Dir.Load()
	if own == nil || err != nil {
		return err
	}
	keys, err := k.Dir.Keys()
	if err != nil {
		return err
	}
	ca, err := k.Dir.AuthorityOf(keys.Signer)
	switch is := authority.IdentityOf(own.Leaf.Leaf); {
	case err != nil:
		return err
	case len(k.Ring.Keys()) == 0:
		return model.Errorf(model.CodeInvalid, "the agent has a certificate of its cluster, but no encrypt key: set encrypt as on the other agents")
	case is.ID != k.ID || is.Region != k.Config.Region:
		return model.Errorf(model.CodeInvalid,
			"%s is the certificate of agent %s in region %q, and this is agent %s in region %q: run steppe join on this machine",
			k.Dir.Path(trust.AgentFile), is.ID, is.Region, k.ID, k.Config.Region)
	case ca == nil && k.Config.Server.Enabled:
		cause := "it does not hold the authority's key, as no client does"
		if is.Role == join.Server {
			cause = "the authority's key " + k.Dir.Path(filepath.Join(trust.KeysDir, trust.AuthorityKey)) + " is missing"
		}
		return model.Errorf(model.CodeDenied, "this agent cannot be a server: %s. "+
			"To make it one, run steppe join with a token of steppe join-token create -role server. If you wrote its configuration yourself, add -agent %s",
			cause, k.ID)
	case ca != nil:
		chain, err := ca.Issue(k.Identity(), own.Leaf.Leaf.PublicKey, k.hosts(), time.Now())
		if err != nil {
			return err
		}
		own.Leaf = tls.Certificate{Certificate: chain, PrivateKey: own.Leaf.PrivateKey}
		own.CA = ca.Cert
	}
	if err := k.Ring.Follow(keys.Generation, keys.Gossip); err != nil {
		return err
	}
	k.CA.Store(ca)
	k.useKeys(keys)
	before := k.Own.Load()
	k.useCertificate(*own)
	if before == nil || own.Stage != before.Stage || !own.CA.Equal(before.CA) {
		return k.sealGossip(own, ca)
	}
	return nil
}

func (k *Keeper) useCertificate(own port.Own) {
	own.Trusted = trust.Certificates(k.keys.Load().Trusted)
	own.Barred, own.Recorded, own.LeafFor = k.barred, k.recorded, k.leafFor
	k.Own.Store(&own)
	k.Security.SetOwn(own)
	if k.Client != nil {
		k.Client.ServesTLS()
	}
}

// hosts returns the names and addresses at which callers may reach this server.
func (k *Keeper) hosts() []string {
	name, _ := os.Hostname()
	out := []string{name, k.Name, HostOf(k.HTTPAddr), HostOf(k.RPCAddr), "client." + k.Config.Region + ".nomad"}
	addrs, _ := net.InterfaceAddrs()
	for _, addr := range addrs {
		if n, ok := addr.(*net.IPNet); ok && n.IP.IsGlobalUnicast() {
			out = append(out, n.IP.String())
		}
	}
	return out
}

// HostOf returns the host of host:port.
func HostOf(addr string) string {
	host, _, _ := net.SplitHostPort(addr)
	return host
}

func (k *Keeper) sealGossip(own *port.Own, ca *authority.Own) error {
	seal := new(gossip.Seal)
	if own.Stage == port.StageOwn {
		seal.Check = func(statement []byte, signature [64]byte) bool {
			return slices.ContainsFunc(k.Own.Load().Authorities(), func(ca *x509.Certificate) bool { return authority.Signed(ca, statement, signature) })
		}
		seal.Demoted = k.demoted
	}
	if ca != nil {
		// The file matters only if the clock was set back, so ignore errors: a full disk must not prevent a start.
		text, _ := k.DataDir.Read(StampFile)
		last, _ := strconv.ParseUint(text, 10, 64)
		seal.Signer = authority.Pin(ca.Cert)
		seal.Sign, seal.Stamp = ca.Sign, max(last+1, uint64(time.Now().Unix()))
		_ = k.DataDir.Write(StampFile, strconv.FormatUint(seal.Stamp, 10))
	}
	k.Seal = seal
	for _, p := range []*gossip.Pool{k.Gossip, k.WAN} {
		if p == nil {
			continue
		}
		if err := p.SetSeal(seal); err != nil && model.CodeOf(err) != model.CodeUnavailable { // ignore a timeout: gossip still spreads the update
			return err
		}
	}
	return nil
}

// demoted implements gossip.Seal.Demoted: it reports whether a former server has rejoined as a client. If this agent is itself
// a client, it has no cluster state to check, and always returns true. That is safe: falsely claiming that a server was demoted
// does no more harm than falsely claiming that it has failed.
func (k *Keeper) demoted(id string) bool {
	if k.Store == nil {
		return true
	}
	row := k.Store.Snapshot().Joined(id)
	return row != nil && row.Role == join.Client
}

// barred returns an error if a client's certificate is revoked or belongs to another region. While a thief can issue
// certificates, it also refuses all keys that are not on record.
func (k *Keeper) barred(cert *x509.Certificate) error {
	who := authority.IdentityOf(cert)
	if k.exposed() && !k.recorded(cert) {
		return errNotRecorded(who)
	}
	if who.Role != join.Client {
		return nil
	}
	if who.Region != k.Config.Region {
		return model.Errorf(model.CodeDenied, "the certificate is of a client of region %q, and this is region %q", who.Region, k.Config.Region)
	}
	if row := k.Store.Snapshot().Joined(who.ID); row != nil && !row.Holds(authority.KeyOf(cert)) {
		return model.Errorf(model.CodeDenied, "the certificate of agent %s was revoked, or its node purged: "+
			"to readmit it, run steppe join with a token of steppe join-token create -agent %[1]s", who.ID)
	}
	return nil
}

// MoveTrust answers msg.AgentTrust, which advances this agent one port.Stage in the move from the shared key to the
// cluster's own CA. An agent never returns to an earlier stage, and never accepts a second CA.
func (k *Keeper) MoveTrust(ctx context.Context, r *msg.TrustRequest) (*msg.TrustResponse, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	out := &msg.TrustResponse{Files: k.Config.TLS.RPC, Plain: !k.Security.Encrypted()}
	if stage := port.Stage(r.Stage); stage > k.Stage() {
		if out.Files || out.Plain || stage > port.StageOwn || stage > k.Stage()+1 {
			return nil, model.Errorf(model.CodeConflict, "this agent cannot move to stage %d of securing", stage)
		}
		if err := errors.Join(k.saveStage(ctx, r), k.Load()); err != nil {
			return nil, err
		}
		k.Log.Info("moving to the cluster's own authority", "step", int(stage), "of", int(port.StageOwn))
	}
	if r.Redial {
		k.Pool.Redial()
	}
	if own := k.Own.Load(); own != nil {
		out.Stage, out.Authority = int(own.Stage), own.CA.Raw
	}
	return out, nil
}

func (k *Keeper) saveStage(ctx context.Context, r *msg.TrustRequest) error {
	dir := k.Dir
	stage := port.Stage(r.Stage)
	if own := k.Own.Load(); own != nil {
		return dir.Save(own.Leaf, stage)
	}
	if r.Token == "" && k.Store != nil {
		return dir.Found(k.Identity(), stage)
	}
	ticket, err := join.Parse(r.Token)
	if err != nil {
		return err
	}
	grant, err := dir.Join(ctx, r.Server, ticket, k.ID, k.Name)
	if err != nil {
		return err
	}
	return errors.Join(dir.Accept(grant, stage), dir.Joined())
}

// fileMarks returns a fingerprint of the files' sizes and modification times, to detect changes.
func fileMarks(paths ...string) (marks string) {
	for _, path := range paths {
		if info, err := os.Stat(path); err == nil {
			marks += fmt.Sprintln(path, info.ModTime().UnixNano(), info.Size())
		}
	}
	return marks
}

func (k *Keeper) certificateMarks() (theirs, ours string) {
	t := k.Config.TLS
	return fileMarks(t.CAFile, t.CertFile, t.KeyFile), fileMarks(k.Dir.Path(trust.AgentFile))
}

// Show answers msg.ClientCertificate.
func (k *Keeper) Show(context.Context, *msg.NodeStatsRequest) (*msg.CertificateResponse, error) {
	own := k.Own.Load()
	if own == nil {
		return nil, errNoCertificate
	}
	cert, err := x509.ParseCertificate(own.Leaf.Certificate[0])
	if err != nil {
		return nil, err
	}
	who, hosts := authority.IdentityOf(cert), cert.DNSNames
	for _, ip := range cert.IPAddresses {
		hosts = append(hosts, ip.String())
	}
	return &msg.CertificateResponse{
		Issuer: cert.Issuer.CommonName, Subject: cert.Subject.String(), Serial: cert.SerialNumber.Text(16),
		NotBefore: cert.NotBefore.Unix(), NotAfter: cert.NotAfter.Unix(), NodeID: who.ID, Region: who.Region, Role: who.Role, Hosts: hosts,
	}, nil
}

// RenewNow answers msg.ClientRenew. It renews the certificate, and returns once the new one is in use.
func (k *Keeper) RenewNow(ctx context.Context, _ *msg.NodeStatsRequest) (*msg.Empty, error) {
	if k.Own.Load() == nil {
		return nil, errNoCertificate
	}
	return &msg.Empty{}, k.renew(ctx)
}

// sweepRest is the minimum time between two checks of all connections for revoked certificates. It limits the work while many nodes join.
const sweepRest = 200 * time.Millisecond

// WatchRevocations ends the connections of clients whose certificates are revoked.
func (k *Keeper) WatchRevocations(ctx context.Context) error {
	w := k.Store.Watch(state.TopicTable(state.TableJoined))
	defer w.Close()
	for {
		k.Security.Sweep()
		wake.Sleep(ctx, sweepRest)
		if w.Wait(ctx) != nil {
			return nil
		}
	}
}
