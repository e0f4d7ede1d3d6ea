package certs

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/steppe-project/steppe/agent/consensus"
	"github.com/steppe-project/steppe/agent/gossip"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/authority"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/security/auth"
	"github.com/steppe-project/steppe/agent/trust"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/join"
)

// Enroller issues the certificates of other agents, on a server.
type Enroller struct {
	*Keeper
	Guard  *auth.Guard
	Leader rpc.Caller
	// LiveServers returns the servers of this region, and Federated those of other regions.
	LiveServers, Federated func() []gossip.Member
}

// Enroll answers a machine that joins, or an agent that renews its certificate.
func (e *Enroller) Enroll(ctx context.Context, conn *tls.Conn) error {
	shown := conn.ConnectionState().PeerCertificates[0]
	return trust.Answer(ctx, conn, func(ctx context.Context, r trust.Request) (g *trust.Grant, err error) {
		// The keys are read before the caller is checked, so that one who is removed meanwhile gets none that are newer.
		g, ca, err := e.offer()
		if err != nil {
			return nil, err
		}
		who := authority.IdentityOf(shown)
		switch {
		case r.Token != "":
			who, err = e.admit(ctx, r, shown, g)
			from := rpc.WithCredential(ctx, rpc.Credential{From: conn.RemoteAddr().String()})
			e.Guard.Record(from, &acl.Principal{Kind: acl.KindAnonymous}, msg.JoinAdmit.Name, &join.Agent{ID: r.ID, Name: r.Name}, err)
			if err != nil || g.Returned == nil {
				break
			}
			if r.Return.Stopped {
				g.Returned, err = e.replaceNodes(ctx, r, HostOf(conn.RemoteAddr().String()))
			} else if r.Return.NodeID == r.ID { // the token has not been redeemed yet, so hand out no keys
				return &trust.Grant{Gossip: g.Gossip, NetworkPort: g.NetworkPort, Settings: g.Settings, Returned: g.Returned}, nil
			}
		default:
			err = e.mayRenew(ctx, shown, g.Keys)
			if err != nil && e.knows(shown) && e.hasRemoved(ctx, who.ID) {
				err = trust.Removed{Err: err}
			}
		}
		if who.Role != join.Server {
			g.ServerKeys = nil
		}
		if err != nil {
			return nil, err
		}
		if r.Token != "" {
			e.Log.Info("an agent has joined", "name", r.Name, "id", who.ID, "role", who.Role, "from", conn.RemoteAddr().String())
		}
		g.Chain, err = ca.Issue(who, shown.PublicKey, e.unlessServer(HostOf(conn.RemoteAddr().String())), time.Now())
		return g, err
	})
}

// offer returns all that this server has to give, and the authority of that generation.
func (e *Enroller) offer() (g *trust.Grant, ca *authority.Own, err error) {
	g = &trust.Grant{Stage: e.Stage()}
	if keys := e.Keys(); keys.Generation > 0 {
		g.Keys = keys
	}
	if g.ServerKeys, err = e.Dir.ServerKeys(); err != nil {
		return nil, nil, err
	}
	if ca = e.CA.Load(); g.Keys.Generation > 0 && !slices.Equal(ca.Cert.Raw, g.Keys.Signer) {
		return nil, nil, model.Errorf(model.CodeUnavailable, "the authority is changing just now: try again")
	}
	return g, ca, nil
}

// knows reports whether a certificate is from one of this region's present or former authorities.
func (e *Enroller) knows(cert *x509.Certificate) bool {
	former := slices.ContainsFunc(trust.Certificates(e.keys.Load().Former), func(ca *x509.Certificate) bool { return authority.Vouched(ca, cert) })
	return (former || e.Own.Load().Vouches(cert)) && authority.IdentityOf(cert).Region == e.Config.Region
}

// mayRenew decides whether the holder of a certificate gets a new one, and the keys. The signature of an authority that is being
// replaced is not enough, because its key may be the reason.
func (e *Enroller) mayRenew(ctx context.Context, shown *x509.Certificate, keys trust.Keys) error {
	who, trusted := authority.IdentityOf(shown), e.Own.Load().Vouches(shown)
	if !e.knows(shown) {
		return model.Errorf(model.CodeDenied, "the certificate does not belong to this cluster and region: run steppe join")
	}
	if who.Role == join.Client && e.Store.Snapshot().Rotation().Claimed < keys.Generation { // after a restart, the state may lack a revocation
		at, err := msg.AuthIndex.Call(ctx, e.Leader, &msg.Empty{})
		if err == nil {
			_, err = e.Store.SnapshotAt(ctx, at.Index)
		}
		if err != nil {
			return err
		}
	}
	if err := e.barred(shown); err != nil {
		return err
	}
	peers, _ := e.Raft.Servers()
	removed := who.Role == join.Server && !slices.ContainsFunc(peers, func(s consensus.Server) bool { return s.ID == who.ID })
	strict := !trusted || len(keys.Trusted) > 1 || who.Role == join.Server && e.Store.Snapshot().Joined(who.ID) != nil
	switch {
	case removed && trusted: // autopilot may be about to add it
		return model.Errorf(model.CodeUnavailable, "server %s is no member of Raft, so it gets no keys", who.ID)
	case removed, strict && !e.recorded(shown):
		return errNotRecorded(who)
	}
	return nil
}

// hasRemoved reports whether the agent has been removed from the cluster. Only the leader returns true, because
// another server may not have heard of a readmission yet.
func (e *Enroller) hasRemoved(ctx context.Context, id string) bool {
	if _, err := e.Raft.ReadIndex(ctx); err != nil {
		return false
	}
	row := e.Store.Snapshot().Joined(id)
	return row != nil && row.Revoked
}

// admit redeems a join token. The token's digest covers its role, region and authority, so the holder cannot alter
// them.
func (e *Enroller) admit(ctx context.Context, r trust.Request, shown *x509.Certificate, g *trust.Grant) (who authority.Identity, err error) {
	t, err := join.Parse(r.Token)
	switch id, _ := uuid.Parse(r.ID); {
	case err != nil:
		return who, err
	case !slices.ContainsFunc(e.Own.Load().Authorities(), func(ca *x509.Certificate) bool { return authority.Pin(ca) == t.Pin }):
		return who, model.Errorf(model.CodeDenied, "the join token is of another cluster, or older than its authority: see steppe join-token create")
	case t.Region != e.Config.Region:
		return who, model.Errorf(model.CodeDenied, "the join token is of region %q, and this server of region %q: name a server of the token's region",
			t.Region, e.Config.Region)
	case id.String() != r.ID:
		return who, model.Errorf(model.CodeInvalid, "the agent's id is not a UUID")
	}
	agent := join.Agent{ID: r.ID, Name: r.Name, Key: authority.KeyOf(shown)}
	admitted, err := msg.JoinAdmit.Call(ctx, e.Leader, &msg.JoinAdmitRequest{Digest: t.Digest(), Agent: agent, Return: r.Return})
	if err != nil {
		return who, err
	}
	if !t.Readmits {
		if g.Settings, _, err = e.Config.Shared(t.Role == join.Server); err != nil {
			return who, err
		}
	}
	if admitted.Returned && r.Return != nil {
		g.Returned = new(join.Returned)
	}
	g.GossipKeys = e.Ring.Keys()
	if network := e.Store.Snapshot().MeshConfig(); network.Active() {
		g.NetworkPort = network.Port
		g.NetworkRange = network.Range
	}
	for _, m := range e.LiveServers() {
		if m.ID == r.ID {
			continue
		}
		g.Gossip = append(g.Gossip, m.Addr)
		if m.Meta.WANAddr != "" {
			g.WAN = append(g.WAN, m.Meta.WANAddr)
		}
	}
	return authority.Identity{ID: r.ID, Role: t.Role, Region: t.Region}, nil
}

// replaceNodes handles a machine that rejoins as a new node. It asks the leader to transfer the volumes of the machine's old
// nodes to the new one.
func (e *Enroller) replaceNodes(ctx context.Context, r trust.Request, from string) (*join.Returned, error) {
	out, err := msg.NodeReplace.Call(ctx, e.Leader, &msg.NodeReplaceRequest{AgentID: r.ID, From: from, Return: *r.Return})
	if err != nil {
		return nil, err
	}
	for _, id := range out.Replaced {
		e.Log.Info("a machine has joined again, and its new node replaces the old one", "name", r.Name, "old", id, "new", r.ID)
		e.Gossip.Dismiss(id, true)
	}
	return out, nil
}

// unlessServer returns the hosts for a client's certificate: the address that it connected from, or none if a
// server has that address.
func (e *Enroller) unlessServer(host string) []string {
	taken := e.hosts()
	for _, m := range append(e.Gossip.Members(), e.Federated()...) {
		if m.Meta.Server {
			taken = append(taken, HostOf(m.Addr), HostOf(m.Meta.RPCAddr), HostOf(m.Meta.HTTPAddr))
		}
	}
	if slices.Contains(taken, host) {
		return nil
	}
	return []string{host}
}
