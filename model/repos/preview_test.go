package repos

import (
	"fmt"
	"testing"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/tenancy"
)

func TestHostsThatBecomeOneInAFork(t *testing.T) {
	ns := &tenancy.Namespace{Name: "fork-1--shop", Meta: map[string]string{MetaPreview: "default/shop", MetaLogin: "on"}}
	route := func(host string, roles ...string) *model.Route {
		return &model.Route{Hosts: []string{host}, Path: "/", Login: &model.RouteLogin{Roles: roles}}
	}
	shop := &model.Service{Name: "shop", Routes: []*model.Route{{Path: "/"}, route("shop.example.com", "support"), route("admin.a.com")}}
	other := &model.Service{Name: "other", Routes: []*model.Route{route("admin.b.com")}}
	job := &model.Job{ID: "shop", TaskGroups: []*model.TaskGroup{{Services: []*model.Service{shop, other}}}}
	for range 2 {
		ForPreview(job, ns, "test")
		if len(shop.Routes) != 2 || fmt.Sprint(shop.Routes[0].Hosts, shop.Routes[0].Login.Roles) != "[fork-1--shop.test] [support]" {
			t.Fatalf("shop has %d routes, and first %+v", len(shop.Routes), shop.Routes[0])
		}
		if shop.Routes[1].Hosts[0] == other.Routes[0].Hosts[0] {
			t.Errorf("two services have the host %s", other.Routes[0].Hosts)
		}
	}
}
