package dns

import (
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
		if m, _ := names.find(c.name, "default", c.search...); m != nil {
			got = m.service.Name
		}
		if got != c.want {
			t.Errorf("%s with the domains %v is %q, want %q", c.name, c.search, got, c.want)
		}
	}
}
