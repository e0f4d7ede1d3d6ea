package agent

import (
	"crypto/tls"
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/authority"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/rpc/port"
	"github.com/steppe-project/steppe/model/join"
)

// The order "back" changes nothing on a machine without an upgrade.
func TestOrdersComeOnlyFromServersOfTheRegion(t *testing.T) {
	t.Parallel()
	g, node := startWithNode(t)
	serverOf := func(region string) rpc.Caller {
		ca, key := g.cert.CA.Load(), must(authority.NewKey())
		chain := must(ca.Issue(authority.Identity{ID: noSuchID, Role: join.Server, Region: region}, key.Public(), nil, time.Now()))
		security := must(port.FromKey(g.ring.Keys()[0], noSuchID, g.cfg.Region))
		security.SetOwn(port.Own{CA: ca.Cert, Stage: port.StageOwn, Leaf: tls.Certificate{Certificate: chain, PrivateKey: key}})
		pool := rpc.NewPool(security, g.log)
		t.Cleanup(pool.Close)
		return rpc.InRegion(pool.At(g.ends.RPC.Advertise), g.cfg.Region)
	}
	open := startGuarded(t, "allow_upgrade = true")
	toNode := []string{"steppe-node", ownNode}
	for _, c := range []struct {
		name    string
		to      *guarded
		from    rpc.Caller
		headers []string
		want    string
	}{
		{"a client with a management token", g, node, nil, "this needs a server"},
		{"a client, for a node", g, node, toNode, "this needs a server"},
		{"another region", g, serverOf("other"), nil, "this server is of region"},
		{"another region, for a node", g, serverOf("other"), toNode, "this server is of region"},
		{"a server, without the setting", g, serverOf(g.cfg.Region), nil, "allow_upgrade"},
		{"a peer without a certificate", open, open.pool.At(open.ends.RPC.Advertise), nil, "certificate of a server"},
		{"root, in a cluster without certificates", open, open.servers(), nil, "operator secure"},
	} {
		ctx := metadata.AppendToOutgoingContext(rpc.WithCredential(t.Context(), rpc.Credential{Secret: rootSecret}), c.headers...)
		_, err := msg.AgentUpkeep.Call(ctx, c.from, &msg.UpkeepRequest{AgentID: c.to.id, Op: msg.UpkeepBack})
		if !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s: got %v, want %q", c.name, err, c.want)
		}
	}
	g.want(404, rootSecret, "PUT /v1/local/machine", "{}")
}
