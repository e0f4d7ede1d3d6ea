package model

import (
	"fmt"
	"strings"
	"testing"
)

func TestServiceAccountIsTheDefaultIdentity(t *testing.T) {
	for _, c := range []struct {
		identity WorkloadIdentity
		problem  string
	}{
		{WorkloadIdentity{}, ""},
		{WorkloadIdentity{Audience: []string{"example.org", APIAudience}}, ""},
		{WorkloadIdentity{Audience: []string{"example.org"}}, "would refuse a token"},
		{WorkloadIdentity{Name: "cloud", Audience: []string{APIAudience}}, "only the default identity"},
	} {
		c.identity.Kubernetes = true
		task := &Task{Identities: []*WorkloadIdentity{&c.identity}}
		task.canonicalIdentity()
		var v validator
		v.identities("", task)
		if got := v.problems; (len(got) == 0) != (c.problem == "") || len(got) > 0 && !strings.Contains(fmt.Sprint(got), c.problem) {
			t.Errorf("%+v: got %v, want %q", c.identity, got, c.problem)
		}
	}
}
