package routelogin

import (
	"testing"

	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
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
