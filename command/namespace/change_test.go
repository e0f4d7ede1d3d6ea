package namespace

import (
	"slices"
	"testing"

	"github.com/steppe-project/steppe/model/tenancy"
)

func TestLiftedRulesAreNamed(t *testing.T) {
	before := &tenancy.Namespace{Quota: "q", Closed: true, Capabilities: &tenancy.Capabilities{
		UserNamespaces: true, Registries: []string{"a"}, SignedImages: &tenancy.SignedImages{TrustBuilds: true},
	}}
	after := &tenancy.Namespace{Closed: true, Capabilities: &tenancy.Capabilities{NoRoot: true, Registries: []string{"a", "b"}}}
	want := []string{
		"Changed: Registries is a, b (was a)", "Lifted: User Namespaces (was true)",
		"Lifted: Images Signed By (was the cluster's builds)", "Lifted: Quota (was q)",
	}
	if got := changedRules(before, after); !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
}
