package catalog

import (
	"fmt"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/reach"
	"github.com/steppe-project/steppe/plugins"
)

// A team can keep a short name from resolving, but only an administrator can make it lead other teams to a service.
func TestWhatAShortNameMeans(t *testing.T) {
	v := newView("self", "240.96.0.0/16")
	expect := func(u *msg.CatalogUpdate, networks string, meaning plugins.Meaning) {
		t.Helper()
		v.apply(u, time.Now())
		sent := v.update(false, time.Now())
		if sent == nil || fmt.Sprint(sent.Services[0].Networks) != networks || sent.Services[0].Ambiguous != meaning {
			t.Fatalf("got %+v, want %s and meaning %d", sent, networks, meaning)
		}
	}
	jobs := func(public bool, networks ...string) []*msg.CatalogJob {
		return []*msg.CatalogJob{{Namespace: "shop", ID: "api", Services: []string{"api"}, Networks: networks, Public: public}}
	}
	address := []*msg.CatalogAddress{{Namespace: "shop", Name: "api", Address: "240.96.0.1"}}
	expect(&msg.CatalogUpdate{Addresses: address}, "[]", plugins.MeansService)
	expect(&msg.CatalogUpdate{Addresses: address, Boundaries: &reach.Boundaries{Enforced: true}}, "[*]", plugins.MeansNothing)
	expect(&msg.CatalogUpdate{Jobs: jobs(true, "shop_default")}, "[shop_default]", plugins.MeansNothing)
	expect(&msg.CatalogUpdate{Jobs: jobs(false)}, "[]", plugins.MeansDomain)
	inbound := &model.NetworkRules{Allow: []*model.NetworkRule{{Namespace: "blog"}}}
	shared := &policy.Policy{Namespace: "shop", Rules: model.NetworkPolicy{Inbound: inbound}}
	expect(&msg.CatalogUpdate{Policies: []*msg.CatalogPolicy{{Key: "shop/p", Policy: shared}}}, "[]", plugins.MeansNothing)
	expect(&msg.CatalogUpdate{Addresses: address, Boundaries: &reach.Boundaries{Open: []string{"shop"}}}, "[]", plugins.MeansService)
}
