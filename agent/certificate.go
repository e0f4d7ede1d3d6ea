package agent

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/steppe-project/steppe/agent/gossip"
	"github.com/steppe-project/steppe/agent/rpc/authority"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/rpc/port"
	"github.com/steppe-project/steppe/agent/trust"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/join"
)

const (
	// renewEvery is the interval between certificate renewals. It is far below a certificate's lifetime, and a fixed
	// interval works even if the machine's date is wrong.
	renewEvery = time.Hour
	lookEvery  = 2 * time.Second // how often to check the files, and to retry a failed renewal
	// renewCutOff is the renewal interval of a client that has no session with a server.
	renewCutOff = 10 * time.Second
	stampFile   = "gossip-stamp"
)

// certificate holds the agent's certificate from the cluster's own CA and, on a server, the CA itself.
type certificate struct {
	mu      sync.Mutex // one change at a time
	dir     trust.Dir
	own     atomic.Pointer[port.Own]      // nil if the agent has no such certificate
	ca      atomic.Pointer[authority.Own] // nil on a client
	seal    *gossip.Seal
	refusal atomic.Pointer[string] // the reason why the servers refuse to renew it
	// theirs and ours are the fileMarks of the tls block's files and of the agent's own certificate. They are taken
	// before the files are first read, so that a change during the agent's start is noticed.
	theirs, ours string
}

func (c *certificate) stage() port.Stage {
	if own := c.own.Load(); own != nil {
		return own.Stage
	}
	return port.StageShared
}

func (a *Agent) identity() authority.Identity {
	if a.cfg.Server.Enabled {
		return authority.Identity{ID: a.id, Role: join.Server, Region: a.cfg.Region}
	}
	return authority.Identity{ID: a.id, Role: join.Client, Region: a.cfg.Region}
}

// loadCertificate loads the certificate files and puts them to use. A server re-signs its certificate and keeps it
// in memory, so that a full disk cannot make it expire. Once the agent is running, the caller holds cert.mu.
func (a *Agent) loadCertificate() error {
	if a.cfg.TLS.RPC {
		return nil
	}
	own, err := a.cert.dir.Load()
	if own == nil || err != nil {
		return err
	}
	ca, err := a.cert.dir.Authority()
	switch is := authority.IdentityOf(own.Leaf.Leaf); {
	case err != nil:
		return err
	case len(a.ring.Keys()) == 0:
		return model.Errorf(model.CodeInvalid, "the agent has a certificate of its cluster, but no encrypt key: set encrypt as on the other agents")
	case is.ID != a.id || is.Region != a.cfg.Region:
		return model.Errorf(model.CodeInvalid,
			"%s is the certificate of agent %s in region %q, and this is agent %s in region %q: run steppe join on this machine",
			a.cert.dir.Path(trust.AgentFile), is.ID, is.Region, a.id, a.cfg.Region)
	case ca == nil && a.cfg.Server.Enabled:
		cause := "it does not hold the authority's key, as no client does"
		if is.Role == join.Server {
			cause = "the authority's key " + a.cert.dir.Path(filepath.Join(trust.KeysDir, trust.AuthorityKey)) + " is missing"
		}
		return model.Errorf(model.CodeDenied, "this agent cannot be a server: %s. "+
			"To make it one, run steppe join with a token of steppe join-token create -role server. If you wrote its configuration yourself, add -agent %s",
			cause, a.id)
	case ca != nil:
		chain, err := ca.Issue(a.identity(), own.Leaf.Leaf.PublicKey, a.hosts(), time.Now())
		if err != nil {
			return err
		}
		own.Leaf = tls.Certificate{Certificate: chain, PrivateKey: own.Leaf.PrivateKey}
	}
	a.cert.ca.Store(ca)
	if own.Stage != a.cert.stage() {
		if err := a.sealGossip(own, ca); err != nil {
			return err
		}
	}
	a.useCertificate(*own)
	return nil
}

func (a *Agent) useCertificate(own port.Own) {
	own.Barred = a.barred
	a.cert.own.Store(&own)
	a.security.SetOwn(own)
	if a.cl != nil {
		a.cl.client.ServesTLS()
	}
}

// hosts are the names and addresses by which callers may reach this server.
func (a *Agent) hosts() []string {
	name, _ := os.Hostname()
	out := []string{name, a.name, hostOf(a.ends.http.advertise), hostOf(a.ends.rpc.advertise), "client." + a.cfg.Region + ".nomad"}
	addrs, _ := net.InterfaceAddrs()
	for _, addr := range addrs {
		if n, ok := addr.(*net.IPNet); ok && n.IP.IsGlobalUnicast() {
			out = append(out, n.IP.String())
		}
	}
	return out
}

func hostOf(addr string) string {
	host, _, _ := net.SplitHostPort(addr)
	return host
}

func (a *Agent) sealGossip(own *port.Own, ca *authority.Own) error {
	seal := new(gossip.Seal)
	if own.Stage == port.StageOwn {
		seal.Check = func(statement []byte, signature [64]byte) bool { return authority.Signed(own.CA, statement, signature) }
		seal.Demoted = a.demoted
	}
	if ca != nil {
		// The file matters only if the clock was set back, so ignore errors: a full disk must not prevent a start.
		text, _ := a.dir.Read(stampFile)
		last, _ := strconv.ParseUint(text, 10, 64)
		seal.Sign, seal.Stamp = ca.Sign, max(last+1, uint64(time.Now().Unix()))
		_ = a.dir.Write(stampFile, strconv.FormatUint(seal.Stamp, 10))
	}
	a.cert.seal = seal
	for _, p := range []*gossip.Pool{a.gossip, a.wan} {
		if p == nil {
			continue
		}
		if err := p.SetSeal(seal); err != nil && model.CodeOf(err) != model.CodeUnavailable { // after a timeout, the update still spreads
			return err
		}
	}
	return nil
}

// demoted implements gossip.Seal.Demoted: it reports whether a former server has rejoined as a client. A client has
// no cluster state to check, so it always returns true. That is safe, because a forged demotion misleads a client no
// more than a forged failure report does.
func (a *Agent) demoted(id string) bool {
	if a.srv == nil {
		return true
	}
	row := a.srv.store.Snapshot().Joined(id)
	return row != nil && row.Role == join.Client
}

// barred returns an error if a client's certificate is revoked or belongs to another region.
func (a *Agent) barred(cert *x509.Certificate) error {
	who := authority.IdentityOf(cert)
	if who.Region != a.cfg.Region {
		return model.Errorf(model.CodeDenied, "the certificate is of a client of region %q, and this is region %q", who.Region, a.cfg.Region)
	}
	if row := a.srv.store.Snapshot().Joined(who.ID); row != nil && !row.Holds(authority.KeyOf(cert)) {
		return model.Errorf(model.CodeDenied, "the certificate of agent %s was revoked, or its node purged: "+
			"to readmit it, run steppe join with a token of steppe join-token create -agent %[1]s", who.ID)
	}
	return nil
}

// moveTrust answers msg.AgentTrust, which advances this agent one port.Stage in the move from the shared key to the
// cluster's own CA. An agent never returns to an earlier stage, and never accepts a second CA.
func (a *Agent) moveTrust(ctx context.Context, r *msg.TrustRequest) (*msg.TrustResponse, error) {
	a.cert.mu.Lock()
	defer a.cert.mu.Unlock()
	out := &msg.TrustResponse{Files: a.cfg.TLS.RPC, Plain: !a.security.Encrypted()}
	if stage := port.Stage(r.Stage); stage > a.cert.stage() {
		if out.Files || out.Plain || stage > port.StageOwn || stage > a.cert.stage()+1 {
			return nil, model.Errorf(model.CodeConflict, "this agent cannot move to stage %d of securing", stage)
		}
		if err := errors.Join(a.saveStage(ctx, r), a.loadCertificate()); err != nil {
			return nil, err
		}
		a.log.Info("moving to the cluster's own authority", "step", int(stage), "of", int(port.StageOwn))
	}
	if r.Redial {
		a.pool.Redial()
	}
	if own := a.cert.own.Load(); own != nil {
		out.Stage, out.Authority = int(own.Stage), own.CA.Raw
	}
	return out, nil
}

func (a *Agent) saveStage(ctx context.Context, r *msg.TrustRequest) error {
	dir := a.cert.dir
	stage := port.Stage(r.Stage)
	if own := a.cert.own.Load(); own != nil {
		return dir.Save(own.Leaf, stage)
	}
	if r.Token == "" && a.srv != nil {
		return dir.Found(a.identity(), stage)
	}
	ticket, err := join.Parse(r.Token)
	if err != nil {
		return err
	}
	grant, err := dir.Join(ctx, r.Server, ticket, a.id, a.name)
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

func (a *Agent) certificateMarks() (theirs, ours string) {
	t := a.cfg.TLS
	return fileMarks(t.CAFile, t.CertFile, t.KeyFile), fileMarks(a.cert.dir.Path(trust.AgentFile))
}

// tendCertificates renews the agent's certificate, and reads files that have changed.
func (a *Agent) tendCertificates(ctx context.Context) error {
	now := wallClock()
	var renewed time.Time
	var fault string
	for rest := joinRest; ; rest = min(2*rest, lookEvery) {
		if !wake.Sleep(ctx, rest) {
			return nil
		}
		theirs, ours := a.certificateMarks()
		if theirs != a.cert.theirs {
			a.cert.theirs = theirs
			_ = a.Reload() // it logs the outcome
		}
		var err error
		if ours != a.cert.ours { // steppe join has readmitted this agent
			a.cert.ours = ours
			a.cert.mu.Lock()
			err = a.loadCertificate()
			a.cert.refusal.Store(nil)
			a.cert.mu.Unlock()
		} else if a.cert.own.Load() != nil && now().Round(0).Sub(renewed).Abs() > a.renewAfter() { // use the wall clock, which also advances during a suspend
			if err = a.renew(ctx); err == nil {
				renewed = now().Round(0)
				fault = ""
			}
		}
		if err != nil && err != errNoServer && err.Error() != fault && ctx.Err() == nil && !a.removed.Load() {
			fault = err.Error()
			a.log.Warn("the agent's certificate was not renewed", "error", err)
		}
	}
}

// renewAfter returns the time between certificate renewals. A client that is not connected to a server renews more
// often. The servers may be refusing it because it missed a step of `operator secure` or was removed from the
// cluster, and a renewal is how it finds out.
func (a *Agent) renewAfter() time.Duration {
	if a.cert.ca.Load() != nil || a.cl == nil {
		return renewEvery
	}
	_, current := a.cl.client.Servers()
	switch secured := a.cert.stage() == port.StageOwn; {
	case secured && current != "":
		return renewEvery
	case secured:
		return renewCutOff
	case current == "":
		return lookEvery
	}
	return time.Minute
}

var errNoServer = errors.New("no server is known")

// renew gets a new certificate. A server also fetches the server keys that it lacks.
func (a *Agent) renew(ctx context.Context) error {
	own, servers := a.cert.own.Load(), router{a}.Servers()
	if a.cert.ca.Load() != nil {
		for _, addr := range servers {
			if own.Stage != port.StageOwn {
				break // the others may have no authority yet
			}
			if _, _, err := a.cert.dir.Renew(ctx, addr, "", own); err != nil && model.CodeOf(err) != model.CodeUnavailable {
				a.log.Warn("server keys were not fetched", "from", addr, "error", err)
			}
		}
		a.cert.mu.Lock()
		defer a.cert.mu.Unlock()
		return a.loadCertificate()
	}
	if len(servers) == 0 {
		return errNoServer
	}
	chain, stage, err := a.askRenewal(ctx, servers, own)
	if err != nil {
		return err
	}
	a.cert.refusal.Store(nil)
	a.cert.mu.Lock()
	defer a.cert.mu.Unlock()
	// A client that was down during `operator secure` catches up with the server's stage here.
	next := port.Own{CA: own.CA, Stage: max(stage, a.cert.stage()), Leaf: tls.Certificate{Certificate: chain, PrivateKey: own.Leaf.PrivateKey}}
	err = a.sealGossip(&next, nil)
	a.useCertificate(next)
	return cmp.Or(err, a.cert.dir.Save(next.Leaf, next.Stage), a.noteReadmission())
}

// askRenewal asks one server, and after a refusal the others: only the leader knows for certain
// that this client was removed.
func (a *Agent) askRenewal(ctx context.Context, servers []string, own *port.Own) (chain [][]byte, stage port.Stage, err error) {
	for _, i := range rand.Perm(len(servers)) {
		chain, stage, err = a.cert.dir.Renew(ctx, servers[i], hostOf(a.ends.http.advertise), own)
		if model.CodeOf(err) != model.CodeDenied {
			break
		}
		a.cert.refusal.Store(new(err.Error()))
		if errors.As(err, new(trust.Removed)) {
			a.noteRemoval()
		}
		if a.removed.Load() {
			break
		}
	}
	return chain, stage, err
}

var errNoCertificate = model.Errorf(model.CodeConflict, "a node's identity is its certificate of the cluster's own authority, and this node has none: "+
	"steppe operator secure gives it one, unless the tls block names yours")

// showCertificate answers msg.ClientCertificate.
func (a *Agent) showCertificate(context.Context, *msg.NodeStatsRequest) (*msg.CertificateResponse, error) {
	own := a.cert.own.Load()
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

// renewNow answers msg.ClientRenew. It renews the certificate, and returns once the new one is in use.
func (a *Agent) renewNow(ctx context.Context, _ *msg.NodeStatsRequest) (*msg.Empty, error) {
	if a.cert.own.Load() == nil {
		return nil, errNoCertificate
	}
	return &msg.Empty{}, a.renew(ctx)
}
