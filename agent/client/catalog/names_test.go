package catalog

import (
	"fmt"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model/reach"
)

func TestNamesFollowTheirJobs(t *testing.T) {
	v := newView("self", "240.96.0.0/16")
	expect := func(u *msg.CatalogUpdate, networks string) {
		t.Helper()
		v.apply(u, time.Now())
		if sent := v.update(false, time.Now()); sent == nil || fmt.Sprint(sent.Services[0].Networks) != networks {
			t.Fatalf("got %+v, want the networks %s", sent, networks)
		}
	}
	jobs := func(networks ...string) []*msg.CatalogJob {
		return []*msg.CatalogJob{{Namespace: "shop", ID: "api", Services: []string{"api"}, Networks: networks}}
	}
	address := []*msg.CatalogAddress{{Namespace: "shop", Name: "api", Address: "240.96.0.1"}}
	expect(&msg.CatalogUpdate{Addresses: address}, "[]")
	expect(&msg.CatalogUpdate{Addresses: address, Boundaries: &reach.Boundaries{Open: []string{"Shop"}, Domains: []reach.Domain{{Namespace: "Shop"}}}}, "[*]")
	expect(&msg.CatalogUpdate{Jobs: jobs("shop_default")}, "[shop_default]")
	ofInstance := []*msg.CatalogEndpoint{{Namespace: "shop", Name: "api-2", ID: "a", JobID: "api"}}
	expect(&msg.CatalogUpdate{Endpoints: ofInstance}, "[shop_default]")
	expect(&msg.CatalogUpdate{Jobs: jobs()}, "[]")
	if zones := v.update(true, time.Now()).Zones; len(zones) != 1 || zones[0].Name != "shop" || !zones[0].Open {
		t.Errorf("got the zones %+v", zones)
	}
}
