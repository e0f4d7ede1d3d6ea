package routelogin

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/steppe-project/steppe/agent/ingress/pass"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/admit"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/routing"
)

// Apps know their users by the subject, and the JWT of a login need not have one.
func TestPeopleNeverShareASubject(t *testing.T) {
	subjectOf := func(accessor string, p acl.Person) string {
		return describe(state.New().Snapshot(), &acl.Token{AccessorID: accessor, Person: &p}, model.DefaultNamespace, jwt.Claims{}).Subject
	}
	ann := subjectOf("token-1", acl.Person{Method: "sso", Name: "ann@example.com"})
	bob := subjectOf("token-2", acl.Person{Method: "sso", Name: "bob@example.com"})
	if ann == bob {
		t.Errorf("two people without a subject are both %q", ann)
	}
	if got := subjectOf("token-3", acl.Person{Method: "sso", Subject: "17", Name: "eve@example.com"}); got != "sso:17" {
		t.Errorf("a person with a subject is %q, want sso:17", got)
	}
}

type leader struct{ admit.Proposer }

func (leader) ReadIndex(context.Context) (uint64, error) { return 1, nil }

type auditLog struct {
	rpc.Guard
	last string
}

func (l *auditLog) Record(_ context.Context, who *acl.Principal, _ string, at any, result error) {
	l.last = fmt.Sprintf("%s %v %s", who.ID, at, model.CodeOf(result))
}

func TestLoginsAreAudited(t *testing.T) {
	log := &auditLog{}
	sign := func(context.Context, *pass.Claims) (string, error) { return "signed", nil }
	h := &Handlers{Store: state.New(), Host: leader{}, Sign: sign, Now: time.Now, Guard: log}
	txn := h.Store.Begin(1)
	txn.Put(&routing.Entry{Namespace: model.DefaultNamespace, JobID: routing.LoginID, Host: "login", Route: &model.Route{}})
	txn.Put(&routing.Entry{Namespace: "team", JobID: "wiki", Host: "wiki", Route: &model.Route{Login: &model.RouteLogin{}}})
	txn.Put(&acl.Token{AccessorID: "admin", Digest: acl.Digest("a"), Type: acl.TokenManagement})
	txn.Put(&acl.Token{AccessorID: "other", Digest: acl.Digest("o"), Type: acl.TokenClient})
	txn.Publish()
	for secret, want := range map[string]string{"": "", "a": "admin &{team wiki} ", "o": "other &{team wiki} denied", "wrong": " &{team wiki} denied"} {
		log.last = ""
		if _, err := h.visit(t.Context(), &msg.LoginRequest{Page: "login", Host: "wiki", Secret: secret}); err != nil || log.last != want {
			t.Errorf("the secret %q is recorded as %q, want %q (%v)", secret, log.last, want, err)
		}
	}
}
