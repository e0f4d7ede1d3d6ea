package dns

import (
	"log/slog"
	"net/netip"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/plugins"
)

func TestBareNamesStayOnTheirNetworks(t *testing.T) {
	names := NewNames()
	add := func(name string, networks ...string) {
		s := &plugins.Service{ServiceName: plugins.ServiceName{Namespace: "default", Name: name}, Networks: networks}
		s.Endpoints = []plugins.Endpoint{{Tags: []string{plugins.ProjectTag + "shop"}}}
		names.Update([]*plugins.Service{s}, nil)
	}
	add("redis", "shop_default")
	add("api", "shop_default", "proxy")
	add("job", plugins.SharedNetwork)
	add("database")
	for _, c := range []struct {
		caller Caller
		// A name that ends in a dot is given as it is, and the others get the search domain too.
		want string
	}{
		{Caller{Namespace: "default", Networks: []string{"shop_default"}}, "redis api database !job job.default. job.default.svc.steppe."},
		{Caller{Namespace: "default", Networks: []string{"blog_default"}}, "!redis !api !job !redis.default. redis.shop_default shop-redis-1"},
		{Caller{Namespace: "default", Networks: []string{"proxy"}}, "!redis api"},
		{Caller{Namespace: "default", Search: []string{"proxy"}}, "!redis api job database"},
		{Caller{}, "!redis !api job"},
		{Caller{Namespace: "monitoring"}, "!redis redis.default."},
	} {
		for word := range strings.FieldsSeq(c.want) {
			name, hidden := strings.CutPrefix(word, "!")
			name, isFull := strings.CutSuffix(name, ".")
			forms := []string{name, name + "." + c.caller.SearchDomain()}
			if isFull {
				forms = forms[:1]
			}
			for _, form := range forms {
				if found, _ := names.find(form, c.caller); (found == nil) != hidden {
					t.Errorf("%+v finds %s: %t", c.caller, form, found != nil)
				}
			}
		}
	}
}

// The upstream server knows every name, and no service that a team runs changes whether a name goes there.
func TestOnlyAnAdministratorDecidesWhatLeavesTheCluster(t *testing.T) {
	const service, domain, nothing = "240.96.0.1", "203.0.113.1", "NXDOMAIN"
	stranger, blog := upstream(t, public), Caller{Namespace: "blog"}
	for _, c := range []struct {
		caller        Caller
		open          bool
		name          string
		without, with string // the service
	}{
		{blog, false, "api.dev", nothing, nothing},
		{Caller{}, false, "api.dev", nothing, nothing},
		{blog, false, "api-0.api.dev", nothing, nothing},
		{blog, true, "api.dev", nothing, service},
		{Caller{Namespace: "monitoring"}, false, "api.dev", nothing, service},
		{Caller{Namespace: "dev"}, false, "api.dev", nothing, service},
		{blog, false, "api.dev.svc", nothing, service},
		{blog, true, "web.dev", domain, domain},
		{blog, true, "pkg.go.dev", domain, domain},
		{blog, true, "api.com", domain, domain},
		{Caller{Namespace: "blog", Pod: true}, false, "api.dev", domain, service},
	} {
		names := NewNames()
		names.SetZones([]plugins.Zone{{Name: "dev", Open: c.open, Trusted: []string{"monitoring"}, Public: []string{"web.dev"}}})
		s, err := Listen(askers[""], Config{
			Names: names, Log: slog.New(slog.DiscardHandler), Asker: func(netip.Addr) (Caller, bool) { return c.caller, true },
			Forwarders: func() ([]netip.AddrPort, []string) { return []netip.AddrPort{stranger}, nil },
		})
		if err != nil {
			t.Fatal(err)
		}
		without := ask(s, "", "A", c.name)
		for _, name := range [][2]string{{"dev", "api"}, {"dev", "web"}, {"dev", "pkg.go"}, {"com", "api"}} {
			names.Update([]*plugins.Service{{ServiceName: plugins.ServiceName{Namespace: name[0], Name: name[1]}, Address: ip(service)}}, nil)
		}
		if with := ask(s, "", "A", c.name); without != c.without || with != c.with {
			t.Errorf("%+v: got %s, and then %s", c, without, with)
		}
		s.Close()
	}
}
