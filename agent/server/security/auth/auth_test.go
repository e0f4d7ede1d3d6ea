package auth

import (
	"context"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

func TestMissingNeedsAdmitNobody(t *testing.T) {
	root := &acl.Principal{Kind: acl.KindToken, Management: true}
	for _, needs := range []rpc.Needs{{}, rpc.NodeOnly, rpc.ServerOnly} {
		if err := new(Guard).Judge(t.Context(), root, needs, nil); model.CodeOf(err) != model.CodeDenied {
			t.Errorf("%q: %v", needs, err)
		}
	}
}

func TestClientGoesOnWithWhatItKnows(t *testing.T) {
	now, away := time.Unix(1000, 0), model.Errorf(model.CodeUnavailable, "away")
	var says *acl.Principal
	var fails error = away
	srv := rpc.NewServer(rpc.Config{})
	rpc.Handle(srv, msg.AuthResolve, func(context.Context, *msg.AuthResolveRequest) (*msg.AuthResolveResponse, error) {
		return &msg.AuthResolveResponse{Principal: says}, fails
	})
	c := &Client{Servers: srv.Caller(), Latch: new(Latch), Configured: true, TTL: 5 * time.Second, Now: func() time.Time { return now }}
	expect := func(what string, after time.Duration, secret string, may bool) {
		t.Helper()
		now = now.Add(after)
		if who, err := c.Resolve(t.Context(), secret); (err == nil && who.Management) != may {
			t.Errorf("%s: %+v, %v", what, who, err)
		}
	}
	expect("before any answer", 0, "", false)
	fails = model.Errorf(model.CodeNotFound, "unknown call")
	expect("old servers", 0, "", true)
	c.Latch.Set()
	expect("once on", 0, "", false)
	says, fails = &acl.Principal{Kind: acl.KindToken, Management: true, Expires: now.Add(time.Hour).UnixNano()}, nil
	expect("a token", 0, "a", true)
	expect("another", 0, "b", true)
	fails = model.Errorf(model.CodeDenied, "deleted")
	expect("cached", time.Second, "b", true)
	expect("deleted", c.TTL, "b", false)
	fails = away
	expect("stays deleted", 0, "b", false)
	expect("servers away", time.Minute, "a", true)
	expect("expired meanwhile", time.Hour, "a", false)
}

func TestServerWaitsForANewToken(t *testing.T) {
	now := time.Unix(1000, 0)
	ends := now.Add(time.Minute)
	s := &Server{Store: state.New(), Latch: new(Latch), Now: func() time.Time { return now }, Configured: true, Waits: func() bool { return false }}
	s.Register(rpc.NewServer(rpc.Config{}), func(context.Context) (uint64, error) {
		x := s.Store.Begin(1)
		x.Put(&acl.Policy{Name: "p", Parsed: acl.Rules{{Resource: acl.Node, Capabilities: []acl.Capability{acl.Read}}}})
		x.Put(&acl.Role{ID: "r", Policies: []*acl.PolicyLink{{Name: "p"}, {Name: "gone"}}})
		x.Put(&acl.Token{AccessorID: "a", Digest: acl.Digest("s"), Roles: []*acl.RoleLink{{ID: "r"}, {ID: "gone"}}, ExpirationTime: &ends})
		x.Publish()
		return 1, nil
	})
	if who, err := s.Resolve(t.Context(), "s"); err != nil || !who.May(acl.Node, "", acl.Read) || who.May(acl.Node, "", acl.Write) {
		t.Fatal(who, err)
	}
	now = ends
	if _, err := s.Resolve(t.Context(), "s"); err == nil || err.Error() != "ACL token expired" {
		t.Fatal(err)
	}
	s.Waits = func() bool { return true }
	if who, _ := s.Resolve(t.Context(), ""); who != everybody {
		t.Fatal("a cluster with old agents is closed")
	}
}

func TestRates(t *testing.T) {
	var b buckets
	now, taken := time.Unix(1000, 0), 0
	for b.take("a", 10, now) == 0 {
		taken++
	}
	if wait := b.take("a", 10, now); taken != 20 || b.take("b", 10, now) != 0 || b.take("a", 10, now.Add(wait)) != 0 {
		t.Fatal(taken, wait)
	}
}
