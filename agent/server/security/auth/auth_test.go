package auth

import (
	"context"
	"io"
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
	fails = nil
	expect("servers without access control", 0, "", true)
	fails = away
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
	s := &Server{Store: state.New(), Latch: new(Latch), Now: func() time.Time { return now }, Configured: true}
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
}

// everyError returns an error of each code, with the text of an unknown call, and one without a code.
func everyError() []error {
	all := []error{io.ErrUnexpectedEOF}
	for _, code := range []model.Code{
		model.CodeInvalid, model.CodeNotFound, model.CodeConflict, model.CodeDenied, model.CodeUnavailable, model.CodeNotLeader, model.CodeInternal,
	} {
		all = append(all, model.Errorf(code, "unknown call"))
	}
	return all
}

func TestNoErrorTurnsAccessControlOffOnAClient(t *testing.T) {
	for _, failure := range everyError() {
		servers := rpc.Packed(func(context.Context, string, []byte) ([]byte, error) { return nil, failure })
		c := &Client{Servers: servers, Latch: new(Latch), Configured: true, TTL: time.Second, Now: time.Now}
		for _, secret := range []string{"", "unknown"} {
			if who, err := c.Resolve(t.Context(), secret); !c.On() || err == nil && (secret != "" || who.Management) {
				t.Errorf("after the code %q, the secret %q is %+v, and access control is on: %v", model.CodeOf(failure), secret, who, c.On())
			}
		}
	}
}

func TestNoErrorTurnsAccessControlOffOnAServer(t *testing.T) {
	for _, failure := range everyError() {
		s := &Server{Store: state.New(), Latch: new(Latch), Now: time.Now, Configured: true}
		s.leader = rpc.Packed(func(context.Context, string, []byte) ([]byte, error) { return nil, failure })
		if who, err := s.Resolve(t.Context(), "unknown"); model.CodeOf(err) != model.CodeUnavailable || s.caughtUp.Load() {
			t.Errorf("after the code %q: got %+v and %v, want that no leader answers", model.CodeOf(failure), who, err)
		}
		if who, err := s.Resolve(t.Context(), ""); err == nil && who.Management {
			t.Errorf("after the code %q, a caller without a token may do everything", model.CodeOf(failure))
		}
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
