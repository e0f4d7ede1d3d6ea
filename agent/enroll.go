package agent

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/authority"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/trust"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/join"
)

// enroll answers a machine that joins, or an agent that renews its certificate.
func (a *Agent) enroll(ctx context.Context, conn *tls.Conn) error {
	shown := conn.ConnectionState().PeerCertificates[0]
	ca := a.cert.ca.Load()
	return trust.Answer(ctx, conn, func(ctx context.Context, r trust.Request) (g *trust.Grant, err error) {
		g = &trust.Grant{Stage: a.cert.stage()}
		who := authority.IdentityOf(shown)
		switch {
		case r.Token != "":
			who, err = a.admit(ctx, r, shown, g)
			from := rpc.WithCredential(ctx, rpc.Credential{From: conn.RemoteAddr().String()})
			a.guard.Record(from, &acl.Principal{Kind: acl.KindAnonymous}, msg.JoinAdmit.Name, &join.Agent{ID: r.ID, Name: r.Name}, err)
			if err != nil || g.Returned == nil {
				break
			}
			if r.Return.Stopped {
				g.Returned, err = a.replaceNodes(ctx, r, hostOf(conn.RemoteAddr().String()))
			} else if r.Return.NodeID == r.ID { // the token has not been redeemed yet, so hand out no keys
				return &trust.Grant{Gossip: g.Gossip, NetworkPort: g.NetworkPort, Returned: g.Returned}, nil
			}
		case !authority.Vouched(ca.Cert, shown) || who.Region != a.cfg.Region:
			err = model.Errorf(model.CodeDenied, "the certificate does not belong to this cluster and region: run steppe join")
		case who.Role == join.Client:
			err = a.barred(shown)
			if err != nil && a.hasRemoved(ctx, who.ID) {
				err = trust.Removed{Err: err}
			}
		}
		if err == nil && who.Role == join.Server {
			g.ServerKeys, err = a.cert.dir.ServerKeys()
		}
		if err != nil {
			return nil, err
		}
		if r.Token != "" {
			a.log.Info("an agent has joined", "name", r.Name, "id", who.ID, "role", who.Role, "from", conn.RemoteAddr().String())
		}
		g.Chain, err = ca.Issue(who, shown.PublicKey, a.unlessServer(hostOf(conn.RemoteAddr().String())), time.Now())
		return g, err
	})
}

// hasRemoved reports whether the agent has been removed from the cluster. Only the leader returns true, because
// another server may not have heard of a readmission yet.
func (a *Agent) hasRemoved(ctx context.Context, id string) bool {
	if _, err := a.srv.host.ReadIndex(ctx); err != nil {
		return false
	}
	row := a.srv.store.Snapshot().Joined(id)
	return row != nil && row.Revoked
}

// admit redeems a join token. The token's digest covers its role, region and authority, so the holder cannot alter
// them.
func (a *Agent) admit(ctx context.Context, r trust.Request, shown *x509.Certificate, g *trust.Grant) (who authority.Identity, err error) {
	t, err := join.Parse(r.Token)
	switch id, _ := uuid.Parse(r.ID); {
	case err != nil:
		return who, err
	case t.Pin != authority.Pin(a.cert.ca.Load().Cert):
		return who, model.Errorf(model.CodeDenied, "the join token is of another cluster")
	case t.Region != a.cfg.Region:
		return who, model.Errorf(model.CodeDenied, "the join token is of region %q, and this server of region %q: name a server of the token's region",
			t.Region, a.cfg.Region)
	case id.String() != r.ID:
		return who, model.Errorf(model.CodeInvalid, "the agent's id is not a UUID")
	}
	agent := join.Agent{ID: r.ID, Name: r.Name, Key: authority.KeyOf(shown)}
	admitted, err := msg.JoinAdmit.Call(ctx, a.srv.rpc.Caller(), &msg.JoinAdmitRequest{Digest: t.Digest(), Agent: agent, Return: r.Return})
	if err != nil {
		return who, err
	}
	if admitted.Returned && r.Return != nil {
		g.Returned = new(join.Returned)
	}
	g.GossipKeys = a.ring.Keys()
	if network := a.srv.store.Snapshot().MeshConfig(); network.Active() {
		g.NetworkPort = network.Port
		g.NetworkRange = network.Range
	}
	for _, m := range a.liveServers() {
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

// replaceNodes gives a machine that has joined again the volumes of its earlier nodes.
func (a *Agent) replaceNodes(ctx context.Context, r trust.Request, from string) (*join.Returned, error) {
	out, err := msg.NodeReplace.Call(ctx, a.srv.rpc.Caller(), &msg.NodeReplaceRequest{AgentID: r.ID, From: from, Return: *r.Return})
	if err != nil {
		return nil, err
	}
	for _, id := range out.Replaced {
		a.log.Info("a machine has joined again, and its new node replaces the old one", "name", r.Name, "old", id, "new", r.ID)
		a.gossip.Dismiss(id, true)
	}
	return out, nil
}

// unlessServer returns the hosts for a client's certificate: the address that it connected from, or none if a
// server has that address.
func (a *Agent) unlessServer(host string) []string {
	taken := a.hosts()
	for _, m := range append(a.members(), a.federated()...) {
		if m.Meta.Server {
			taken = append(taken, hostOf(m.Addr), hostOf(m.Meta.RPCAddr), hostOf(m.Meta.HTTPAddr))
		}
	}
	if slices.Contains(taken, host) {
		return nil
	}
	return []string{host}
}

// sweepRest is the minimum time between rechecks of all connections, which matters while many nodes join.
const sweepRest = 200 * time.Millisecond

// watchRevocations ends the connections of clients whose certificates are revoked.
func (a *Agent) watchRevocations(ctx context.Context) error {
	w := a.srv.store.Watch(state.TopicTable(state.TableJoined))
	defer w.Close()
	for {
		a.security.Sweep()
		wake.Sleep(ctx, sweepRest)
		if w.Wait(ctx) != nil {
			return nil
		}
	}
}
