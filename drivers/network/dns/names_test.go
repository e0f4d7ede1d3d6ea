package dns

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"

	"github.com/steppe-project/steppe/plugins"
)

func TestNamesOfComposeProjects(t *testing.T) {
	var all []*plugins.Service
	for _, name := range []string{"db", "db.wiki_default", "db.backend", "web-app", "cache"} {
		s := &plugins.Service{ServiceName: plugins.ServiceName{Namespace: "default", Name: name}}
		s.Endpoints = []plugins.Endpoint{{Tags: []string{"project-my-blog"}}}
		all = append(all, s)
	}
	names := NewNames()
	names.Update(all, nil)
	for _, c := range []struct {
		name, want string
		search     []string
	}{
		{"db", "db", nil},
		{"db", "db", []string{"my-blog_default"}},
		{"db", "db.wiki_default", []string{"wiki_default", "backend"}},
		{"db.default.svc.steppe", "db.wiki_default", []string{"wiki_default"}},
		{"db", "db.backend", []string{"shop_default", "backend"}},
		{"cache", "cache", []string{"wiki_default"}},
		{"db.wiki_default", "db.wiki_default", nil},
		{"cache.my-blog_default", "cache", nil},
		{"cache.wiki_default", "", nil},
		{"tasks.db", "db.wiki_default", []string{"wiki_default"}},
		{"wiki-db-1", "db.wiki_default", nil},
		{"wiki_db_1", "db.wiki_default", nil},
		{"my-blog-db-1", "db", []string{"wiki_default"}},
		{"my-blog-web-app-2.default.svc.steppe", "web-app", nil},
		{"shop-db-1", "", nil},
		{"wiki-db-0", "", nil},
		{"tasks.absent", "", nil},
	} {
		got := ""
		if m, _ := names.find(c.name, Caller{Namespace: "default", Search: c.search}); m != nil {
			got = m.service.Name
		}
		if got != c.want {
			t.Errorf("%s with the domains %v is %q, want %q", c.name, c.search, got, c.want)
		}
	}
}

func TestNameWithoutJobHidesNoOther(t *testing.T) {
	service := func(name string, unused bool, tags ...string) *plugins.Service {
		s := &plugins.Service{ServiceName: plugins.ServiceName{Namespace: "default", Name: name}, Unused: unused}
		if !unused {
			s.Endpoints = []plugins.Endpoint{{Tags: tags}}
		}
		return s
	}
	names := NewNames()
	for _, c := range []struct {
		change *plugins.Service
		want   string
	}{
		{service("api", false), "api"},
		{service("api.shared", true), "api"},
		{service("api.a_default", false, "network-other"), "api"},
		{service("api", true), "api"},
		{service("api.y_default", false, "network-shared"), "api.y_default"},
		{service("api", false), "api"},
		{service("api.shared", false), "api.shared"},
	} {
		names.Update([]*plugins.Service{c.change}, nil)
		if m, _ := names.find("api", Caller{Namespace: "default", Search: []string{"proxy_default", "shared"}}); m == nil || m.service.Name != c.want {
			t.Errorf("after %+v: %+v, want %s", c.change, m, c.want)
		}
	}
}

func TestHeadlessNamesGiveOwnAddresses(t *testing.T) {
	s := &plugins.Service{
		Headless:  true,
		Instances: map[string]netip.Addr{"0": netip.MustParseAddr("240.96.0.2"), "1": netip.MustParseAddr("240.96.0.3")},
		Endpoints: []plugins.Endpoint{
			{Instance: "0", Port: 80, Ready: true, Target: netip.MustParseAddrPort("10.208.1.2:80"), Direct: true},
			{Instance: "1", Port: 80, Ready: true, Target: netip.MustParseAddrPort("192.0.2.1:20000")},
		},
	}
	for instance, want := range map[string]string{"": "[10.208.1.2 240.96.0.3]", "0": "[10.208.1.2]", "1": "[240.96.0.3]"} {
		got, _ := (&match{service: s, instance: instance}).addresses()
		slices.SortFunc(got, netip.Addr.Compare)
		if fmt.Sprint(got) != want {
			t.Errorf("instance %q has %v, want %s", instance, got, want)
		}
	}
}
