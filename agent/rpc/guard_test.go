package rpc

import (
	"context"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc/metadata"

	"github.com/steppe-project/steppe/agent/rpc/port"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

// nameGuard admits the secret "good" until that is deleted, and counts what it records.
type nameGuard struct {
	records atomic.Int64
	deleted atomic.Bool
}

func (g *nameGuard) Resolve(_ context.Context, secret string) (*acl.Principal, error) {
	return &acl.Principal{Management: secret == "good" && !g.deleted.Load()}, nil
}

func (*nameGuard) Judge(_ context.Context, who *acl.Principal, _ Needs, _ any) error {
	if !who.Management {
		return Denied(who, "more")
	}
	return nil
}

func (g *nameGuard) Record(context.Context, *acl.Principal, string, any, error) { g.records.Add(1) }

func TestTokenCountsOnEveryWay(t *testing.T) {
	guard, far := new(nameGuard), knows("far")
	leader, follower, other := three(t)
	sec := fromKey(t, testKey, "x")
	node, abroad := startAgent(t, "node", sec), startIn(t, "abroad", port.Plaintext(), far)
	there := startIn(t, "there", port.Plaintext(), knows("near"))
	far.set("near", there.addr)
	lead(node)
	lead(there)
	m := Method[note, note]{Name: "Test.Guarded", Forward: Leader, Needs: Management}
	for _, a := range []*agent{leader, follower, other, node, abroad, there} {
		a.cfg.Guard = guard
		Handle(a.Server, m, func(ctx context.Context, _ *note) (*note, error) { return &note{Text: CredentialOf(ctx).Secret}, nil })
	}
	for way, c := range map[string]Caller{
		"in process": leader.Caller(), "forwarded": follower.Caller(), "by a follower": node.pool.At(follower.addr),
		"region": InRegion(abroad.Caller(), "near"), "region by a server": InRegion(there.pool.At(abroad.addr), "near"),
	} {
		for _, secret := range []string{"", "good", "", "bad", "good"} {
			_, err := m.Call(WithCredential(testCtx(t), Credential{Secret: secret}), c, &note{})
			if records := guard.records.Swap(0); records != 1 || (err == nil) != (secret == "good") {
				t.Errorf("%s with %q: %v, %d records", way, secret, err, records)
			}
		}
	}
	openTunnel(t, node.pool.At(follower.addr), NodeHello{NodeID: "n"}, node.Server)
	waitFor(t, func() bool { _, ok := follower.tunnels.Get("n"); return ok })
	toNode := outgoing(testCtx(t), nodeKey, "n")
	if out, err := m.Call(WithCredential(toNode, Credential{Secret: "good"}), other.pool.At(follower.addr), &note{}); err != nil || out.Text != "" {
		t.Errorf("a node gets the rights without the secret: %+v, %v", out, err)
	}
	leader.router.servers = []string{follower.addr}
	if _, err := m.Call(AsLeader(testCtx(t), "ann"), leader.Node("n"), &note{}); err != nil {
		t.Errorf("the leader's own work, on a node of another server: %v", err)
	}
	if _, err := m.Call(AsLeader(testCtx(t), "ann"), leader.Caller(), &note{}); err != nil {
		t.Errorf("the leader's own work, in its process: %v", err)
	}
	for _, c := range []Caller{leader.Node("n"), leader.Caller()} {
		if _, err := m.Call(WithPrincipal(testCtx(t), &acl.Principal{Management: true}), c, &note{}); model.CodeOf(err) != model.CodeDenied {
			t.Errorf("a call without a token that is not the leader's own: %v", err)
		}
	}
	if err := admitHeaders(Peer{Role: RoleClient}, metadata.Pairs(leaderKey, "true")); err == nil {
		t.Error("a client passes for the leader")
	}
	claimed, _ := (&acl.Principal{Management: true}).MarshalMsg(nil)
	for _, ctx := range []context.Context{toNode, testCtx(t)} {
		if _, err := m.Call(outgoing(ctx, principalKey, string(claimed)), other.pool.At(follower.addr), &note{}); model.CodeOf(err) != model.CodeDenied {
			t.Errorf("a caller names its own rights: %v", err)
		}
	}
}

func TestStreamToTheLeaderEndsWithItsToken(t *testing.T) {
	leader, _, _ := three(t)
	guard := new(nameGuard)
	leader.cfg.Guard = guard
	for name, needs := range map[string]Needs{"Test.Upload": Management, "Test.Restore": Management.Once()} {
		m := StreamMethod[note, note]{Name: name, Forward: Leader, Needs: needs}
		var received atomic.Int64
		HandleStream(leader.Server, m, func(_ context.Context, st *Stream[note, note]) error {
			for range 2 {
				if _, err := st.Recv(); err != nil {
					return err
				}
				received.Add(1)
			}
			return st.Send(&note{})
		})
		guard.deleted.Store(false)
		st, err := m.Open(WithCredential(testCtx(t), Credential{Secret: "good"}), leader.Caller())
		if err != nil {
			t.Fatal(err)
		}
		_ = st.Send(&note{}) // Recv returns any error
		waitFor(t, func() bool { return received.Load() == 1 })
		guard.deleted.Store(true)
		_ = st.Send(&note{})
		if _, err := st.Recv(); (err == nil) != needs.once || (received.Load() == 2) != needs.once {
			t.Errorf("%s: %d messages have arrived, and the answer is %v", name, received.Load(), err)
		}
		st.Close()
	}
}
