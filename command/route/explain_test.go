package route

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

func TestExplain(t *testing.T) {
	route := func(job, host string, r model.Route, ready int) *routing.Status {
		return &routing.Status{Entry: routing.Entry{JobID: job, Service: job, Host: host, Route: &r}, Ready: ready}
	}
	refused := route("old", "old.example.com", model.Route{}, 1)
	refused.Problem = "unknown middleware"
	failing := route("shop", "shop.example.com", model.Route{Path: "/"}, 1)
	failing.Certificate = &routing.CertificateStatus{Problem: "the name points elsewhere"}
	all := &routing.List{Nodes: routing.Nodes{Count: 1, HTTPPort: 8080, HTTPSPort: 443}, Routes: []*routing.Status{
		failing, refused, route("cart", "shop.example.com", model.Route{Path: "/cart"}, 0),
		route("api", "api.example.com", model.Route{Path: "/v1", Exact: true}, 1),
	}}
	for url, want := range map[string]string{
		"https://SHOP.example.com":           "shop  [The certificate of shop.example.com: the name points elsewhere]",
		"https://shop.example.com/x/../cart": `cart  [Service "cart" has no ready instance`,
		"http://api.example.com/v1":          "api  [The nodes serve HTTP on port 8080, not 80]",
		"https://api.example.com/v1/x":       " the routes of api.example.com are only for /v1 (exactly)",
		"https://shopp.example.com":          "Did you mean shop.example.com?",
		"https://old.example.com":            `The route old.example.com of job "old" is not served: unknown middleware`,
	} {
		u, err := parseURL(url)
		if err != nil {
			t.Fatal(err)
		}
		e := explain(all, u)
		got := fmt.Sprintf(" %s %s", e.Reason, e.Problems)
		if len(e.Routes) > 0 {
			got = e.Routes[0].JobID + got
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", url, got, want)
		}
	}
}

func TestDescribeLookup(t *testing.T) {
	nodes := map[string]string{"192.0.2.1": "", "192.0.2.2": "node b is down"}
	for want, got := range map[string]string{
		"where the ingress runs":              describeLookup("a.com", []string{"192.0.2.1"}, nil, nodes),
		"but node b is down":                  describeLookup("a.com", []string{"192.0.2.1", "192.0.2.2"}, nil, nodes),
		"No node has the address 2001:db8::1": describeLookup("a.com", []string{"192.0.2.1", "2001:db8::1"}, nil, nodes),
		"add an A or AAAA record":             describeLookup("a.com", nil, &net.DNSError{IsNotFound: true}, nodes),
		"cannot look up":                      describeLookup("a.com", nil, &net.DNSError{IsTimeout: true}, nodes),
	} {
		if !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestLoopHint(t *testing.T) {
	for address, want := range map[string]bool{"192.0.2.1": false, "198.51.100.1": true} {
		if got := loopHint([]string{address}, map[string]string{"192.0.2.1": ""}); (got != "") != want {
			t.Errorf("%s: got %q, want a hint: %t", address, got, want)
		}
	}
}
