package suite

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"syscall"
	"testing"

	"github.com/steppe-project/steppe/plugins"
)

const virtualAddress = "240.96.0.1"

// balancer returns a function that points port 80 of the service "web" in the namespace "shop" at targets. It
// skips the test if the plugin is not a balancer.
func (e *networkEnv) balancer(t *testing.T) func(targets ...string) {
	t.Helper()
	b, ok := e.network.(plugins.ServiceBalancer)
	if !ok || errors.Is(b.SyncServices(deadline(t), &plugins.ServiceUpdate{Full: true}), errors.ErrUnsupported) {
		doesNotApply(t, "the plugin does not balance services")
	}
	t.Cleanup(func() {
		shouldSucceed(t, "SyncServices at the end", b.SyncServices(deadline(t), &plugins.ServiceUpdate{Full: true}))
	})
	return func(targets ...string) {
		t.Helper()
		s := &plugins.Service{ServiceName: plugins.ServiceName{Namespace: "shop", Name: "web"}, Address: netip.MustParseAddr(virtualAddress)}
		for _, target := range targets {
			s.Endpoints = append(s.Endpoints, plugins.Endpoint{Port: 80, Target: netip.MustParseAddrPort(target), Local: true, Ready: true, Weight: 1})
		}
		mustSucceed(t, "SyncServices",
			b.SyncServices(deadline(t), &plugins.ServiceUpdate{Range: netip.PrefixFrom(s.Address, 16).Masked(), Services: []*plugins.Service{s}}))
	}
}

// ownNamespace is the network namespace of the test.
const ownNamespace = "/proc/thread-self/ns/net"

// Resolver returns a resolver that queries one name server from the network namespace at path.
func Resolver(path, server string) *net.Resolver {
	return &net.Resolver{PreferGo: true, Dial: func(_ context.Context, network, _ string) (c net.Conn, err error) {
		err = Within(path, func() (err error) {
			c, err = net.DialTimeout(network, at(server, 53), answerTime)
			return err
		})
		return c, err
	}}
}

func connectionRefused(t *testing.T, path, addr string) {
	t.Helper()
	err := Within(path, func() error {
		_, err := Ask("tcp4", addr)
		return err
	})
	if !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("%s from %q: %v; want a refusal", addr, path, err)
	}
}

func caseServices(t *testing.T, e *networkEnv) {
	lead := e.balancer(t)
	web, client := e.attach(t, &plugins.NetworkRequest{ID: "web"}), e.attach(t, &plugins.NetworkRequest{ID: "client", Namespace: "shop"})
	Greet(t, web.Path, 8080, "web")
	lead(at(web.Address, 8080))
	paths := []string{ownNamespace, client.Path, web.Path}
	for _, path := range paths {
		answers(t, path, at(virtualAddress, 80), "web")
		connectionRefused(t, path, at(virtualAddress, 81))
	}
	if client.DNS == nil || len(client.DNS.Servers) == 0 {
		t.Fatalf("the network has no name server: %+v", client)
	}
	for name, r := range map[string]*net.Resolver{"web.": Resolver(client.Path, client.DNS.Servers[0]),
		"web.shop.svc.steppe.": Resolver(ownNamespace, plugins.HostResolver)} {
		if got, err := r.LookupHost(deadline(t), name); err != nil || !slices.Equal(got, []string{virtualAddress}) {
			t.Errorf("%s is %q, %v", name, got, err)
		}
	}
	lead()
	for _, path := range paths {
		connectionRefused(t, path, at(virtualAddress, 80))
	}
}

func caseUpstreams(t *testing.T, e *networkEnv) {
	lead := e.balancer(t)
	r := &plugins.NetworkRequest{ID: "upstreams", Upstreams: []plugins.Upstream{{Port: 5000, Namespace: "shop", Service: "web"}}}
	s := e.attach(t, r)
	Greet(t, s.Path, 8080, "web")
	connectionRefused(t, s.Path, "127.0.0.1:5000")
	lead(at(s.Address, 8080))
	answers(t, s.Path, "127.0.0.1:5000", "web")
	r.Upstreams = []plugins.Upstream{{Address: "0.0.0.0", Port: 5001, Namespace: "shop", Service: "web"}}
	e.attach(t, r)
	answers(t, s.Path, "127.0.0.1:5001", "web")
	answers(t, s.Path, at(s.Address, 5001), "web")
	connectionRefused(t, s.Path, "127.0.0.1:5000")
}

func caseChosenPort(t *testing.T, e *networkEnv) {
	r := &plugins.NetworkRequest{ID: "chosen", Ports: []plugins.PublishedPort{{Label: "a", To: 80, MembersOnly: true}}}
	s := e.attach(t, r)
	Greet(t, s.Path, 80, "first")
	Greet(t, s.Path, 81, "second")
	answers(t, "", at(s.Gateway, s.Chosen["a"]), "first")
	r.Ports = []plugins.PublishedPort{{Label: "b", To: 80, MembersOnly: true}, {Label: "a", To: 81, MembersOnly: true}}
	again := e.attach(t, r)
	if again.Chosen["a"] != s.Chosen["a"] {
		t.Errorf("the ports %v became %v", s.Chosen, again.Chosen)
	}
	answers(t, "", at("127.0.0.1", again.Chosen["a"]), "second")
	answers(t, "", at("127.0.0.1", again.Chosen["b"]), "first")
}
