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

func TestANameThatMayBePublicMeansOneThing(t *testing.T) {
	// The upstream server knows the domain, and must not change any answer.
	stranger := upstream(t, public)
	for _, c := range []struct {
		meaning plugins.Meaning
		caller  Caller
		want    string
	}{
		{plugins.MeansService, Caller{Namespace: "blog"}, "240.96.0.1"},
		{plugins.MeansDomain, Caller{Namespace: "blog"}, "203.0.113.1"},
		{plugins.MeansNothing, Caller{Namespace: "blog"}, "NXDOMAIN"},
		{plugins.MeansNothing, Caller{}, "NXDOMAIN"},
		{plugins.MeansDomain, Caller{Namespace: "blog", Pod: true}, "240.96.0.1"},
		{plugins.MeansDomain, Caller{Namespace: "monitoring"}, "240.96.0.1"},
		{plugins.MeansDomain, Caller{Namespace: "dev"}, "240.96.0.1"},
	} {
		names := NewNames()
		names.Update([]*plugins.Service{{
			ServiceName: plugins.ServiceName{Namespace: "dev", Name: "api"}, Address: ip("240.96.0.1"), Ambiguous: c.meaning, Trusted: []string{"monitoring"},
		}}, nil)
		s, err := Listen(askers[""], Config{
			Names: names, Log: slog.New(slog.DiscardHandler), Asker: func(netip.Addr) (Caller, bool) { return c.caller, true },
			Forwarders: func() ([]netip.AddrPort, []string) { return []netip.AddrPort{stranger}, nil },
		})
		if err != nil {
			t.Fatal(err)
		}
		if short, full := ask(s, "", "A", "api.dev"), ask(s, "", "A", "api.dev.svc"); short != c.want || full != "240.96.0.1" {
			t.Errorf("%+v: api.dev is %s, and api.dev.svc is %s", c, short, full)
		}
		s.Close()
	}
}
