package identity

import (
	"context"
	"crypto/ed25519"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

func TestTokens(t *testing.T) {
	store, now := state.New(), time.Unix(1e9, 0)
	put := func(rows ...any) {
		x := store.Begin(store.Snapshot().Index() + 1)
		x.Do(func() error {
			for _, row := range rows {
				x.Put(row)
			}
			return nil
		})
		x.Publish()
	}
	key := func() *model.SigningKey {
		public, private, _ := ed25519.GenerateKey(nil)
		return &model.SigningKey{KeyID: "k", Algorithm: model.SigningEdDSA, Public: public, Private: private.Seed(), State: "active"}
	}
	policy := func(job string, r acl.Resource) *acl.Policy {
		return &acl.Policy{Name: job, JobACL: &acl.Workload{Namespace: "ns", JobID: job},
			Parsed: acl.Rules{{Resource: r, Capabilities: []acl.Capability{acl.Read}}}}
	}
	a := model.Allocation{ID: "a", NodeID: "1", Namespace: "ns", JobID: "web", TaskGroup: "g",
		Job: &model.Job{TaskGroups: []*model.TaskGroup{{Name: "g", Tasks: []*model.Task{{
			Name: "t", Identity: &model.WorkloadIdentity{Env: true, TTL: time.Hour},
			Identities: []*model.WorkloadIdentity{{Name: "cloud", File: true, Audience: []string{"example.org"}}},
		}}}}}}
	put(key(), &a, &model.Node{ID: "1", SecretID: "s1"}, &model.Node{ID: "2", SecretID: "s2"}, policy("web", acl.Node), policy("db", acl.Agent))
	sign := func(node, secret, name string) string {
		signer := Signer{Store: store, Now: func() time.Time { return now }}
		signer.Open = func(_ context.Context, k *model.SigningKey) ([]byte, error) {
			return ed25519.NewKeyFromSeed(k.Private), nil
		}
		resp, err := signer.Sign(t.Context(), &msg.IdentityRequest{NodeID: node, SecretID: secret, AllocID: "a", Task: "t", Name: name})
		if err != nil {
			return ""
		}
		return resp.Token
	}
	if sign("2", "s2", "default")+sign("1", "s2", "default")+sign("1", "s1", "other") != "" {
		t.Error("signed for another node, or what the job does not have")
	}
	token := sign("1", "s1", "default")
	who, err := Verify(store.Snapshot(), token, now)
	if err != nil || !who.May(acl.Node, "", acl.Read) || who.May(acl.Agent, "", acl.Read) || who.May(acl.Namespace, "ns", acl.ReadJob) {
		t.Fatalf("%+v, %v", who, err)
	}
	refused := func(token string, at time.Time, why string) {
		t.Helper()
		if _, err := Verify(store.Snapshot(), token, at); model.CodeOf(err) != model.CodeDenied || !strings.Contains(err.Error(), why) {
			t.Errorf("%s: %v", why, err)
		}
	}
	refused("a.b.c", now, "malformed")
	refused(token, now.Add(time.Hour), "expired")
	refused(sign("1", "s1", "cloud"), now, "another audience")
	ended := a
	ended.ClientStatus = model.ClientComplete
	put(&ended)
	refused(token, now, "has ended")
	bare := *ActiveKey(store.Snapshot())
	bare.Private = ed25519.NewKeyFromSeed(bare.Private)
	put(&bare, &a)
	refused(token, now, "not signed")
	put(key())
	refused(token, now, "not signed")
}

func TestLoginsEndWithTheirAuthMethod(t *testing.T) {
	token := &acl.Token{AccessorID: "t", CreateIndex: 5, Person: &acl.Person{Method: "sso"}}
	for name, c := range map[string]struct {
		method *acl.AuthMethod
		valid  bool
	}{
		"present":   {&acl.AuthMethod{Name: "sso", CreateIndex: 4}, true},
		"deleted":   {&acl.AuthMethod{Name: "other", CreateIndex: 4}, false},
		"made anew": {&acl.AuthMethod{Name: "sso", CreateIndex: 6}, false},
	} {
		store := state.New()
		x := store.Begin(7)
		x.Put(c.method)
		x.Publish()
		if snap := store.Snapshot(); MayVisit(snap, token) != c.valid || (RightsDigest(snap, token) != "") != c.valid {
			t.Errorf("with a method that is %s, the login is valid: %v", name, !c.valid)
		}
	}
}
