package faults

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/steppe-project/steppe/internal/test/acmetest"
	"github.com/steppe-project/steppe/internal/test/tier"
)

const shopHost = "shop.example.com"

// The route answers by itself, so the job needs no instance.
const redirectJob = `job "shop" {
  group "g" {
    count = 0
    network {
      port "http" {}
    }
    service {
      name = "shop"
      port = "http"
      route {
        host = "` + shopHost + `"
        redirect { to = "/moved" }
      }
    }
    task "t" {
      driver = "raw_exec"
      config { command = "true" }
    }
  }
}`

// TestCertificateOrder kills the leader when the authority has accepted the order's last request, and the leader
// has no answer yet.
func TestCertificateOrder(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	s := NewSite(t, Namespaces)
	var nodes []*Agent
	for i := range 3 {
		conf := fmt.Sprintf("server {\n enabled = true\n bootstrap_expect = 3\n retry_join = [%q]\n"+
			" retry_interval = \"1s\"\n}\nclient {\n enabled = true\n%s}\n",
			subnet+"11", options)
		nodes = append(nodes, s.Agent(fmt.Sprintf("n%d", i+1), conf))
		nodes[i].Start()
	}
	authority, finalized, orders := startAuthority(t, s, nodes)
	s.Await("the cluster is complete", 2*Patience, func() error { return nodes[0].Nodes(3) })
	for _, step := range []struct {
		content string
		args    []string
	}{
		{authority.DirectoryCA, []string{"ingress", "set", "-email", "ops@example.com", "-directory", authority.Directory, "-directory-ca"}},
		{redirectJob, []string{"job", "run", "-detach"}},
	} {
		file := filepath.Join(s.dir, "input.hcl")
		if err := os.WriteFile(file, []byte(step.content), 0o644); err != nil {
			t.Fatal(err)
		}
		if out, err := nodes[0].CLI(append(step.args, file)...); err != nil {
			t.Fatalf("%v: %v\n%s", step.args, err, out)
		}
	}
	select {
	case <-finalized:
	case <-time.After(2 * Patience):
		t.Fatal("no order was finalized")
	}
	leader, err := nodes[0].Leader()
	if err != nil {
		t.Fatal(err)
	}
	leader.Signal(syscall.SIGKILL)
	for _, a := range nodes {
		if a != leader {
			s.Await(a.Name+" serves the certificate", 2*Patience, func() error { return servesHTTPS(s, a, authority) })
		}
	}
	leader.Start()
	s.Await("the former leader serves the certificate", 2*Patience, func() error { return servesHTTPS(s, leader, authority) })
	if authority.Issued() != 1 || orders.Load() != 1 {
		t.Errorf("%d certificates from %d orders, want one of each", authority.Issued(), orders.Load())
	}
	if out, err := leader.CLI("route", "status", shopHost); err != nil || !strings.Contains(out, "from Pebble") {
		t.Errorf("route status: %v\n%s", err, out)
	}
}

// startAuthority runs Pebble on the site's network. It never answers the request that finalizes an order, and
// closes finalized once it has acted on it.
func startAuthority(t *testing.T, s *Site, nodes []*Agent) (_ *acmetest.Authority, finalized chan struct{}, orders *atomic.Int32) {
	listener, err := inSpace("/run/netns/"+s.space("hub"), func() (*net.TCPListener, error) {
		return net.ListenTCP("tcp", &net.TCPAddr{IP: net.ParseIP(subnet + "1")})
	})
	if err != nil {
		t.Fatal(err)
	}
	// Pebble validates three times, at loopback. Each request goes on to another node, as with three A records.
	var turn atomic.Int32
	relay := httptest.NewServer(&httputil.ReverseProxy{
		Transport: &http.Transport{DialContext: s.dial, DisableKeepAlives: true},
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL.Scheme = "http"
			r.Out.URL.Host = nodes[int(turn.Add(1))%len(nodes)].Addr
			r.Out.Host = shopHost
		},
	})
	t.Cleanup(relay.Close)
	finalized = make(chan struct{})
	announce := sync.OnceFunc(func() { close(finalized) })
	orders = new(atomic.Int32)
	intercept := func(w http.ResponseWriter, r *http.Request, pebble http.Handler) {
		if strings.HasPrefix(r.URL.Path, acmetest.NewOrder) {
			orders.Add(1)
		}
		if !strings.HasPrefix(r.URL.Path, acmetest.Finalize) {
			pebble.ServeHTTP(w, r)
			return
		}
		pebble.ServeHTTP(httptest.NewRecorder(), r)
		announce()
		select {
		case <-r.Context().Done():
		case <-t.Context().Done():
		}
	}
	port := relay.Listener.Addr().(*net.TCPAddr).Port
	return acmetest.Start(t, acmetest.Config{Listener: listener, HTTPPort: port, TLSPort: port, Intercept: intercept}), finalized, orders
}

// servesHTTPS checks that a node serves the route with the authority's certificate, and redirects HTTP there.
func servesHTTPS(s *Site, a *Agent, authority *acmetest.Authority) error {
	transport := &http.Transport{
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			return s.dial(ctx, network, strings.Replace(address, shopHost, a.Addr, 1))
		},
		TLSClientConfig: &tls.Config{RootCAs: authority.Roots}, DisableKeepAlives: true,
	}
	for scheme, want := range map[string]string{"http": "https://" + shopHost + "/cart", "https": "/moved/cart"} {
		request, err := http.NewRequestWithContext(short(), http.MethodGet, scheme+"://"+shopHost+"/cart", nil)
		if err != nil {
			return err
		}
		resp, err := transport.RoundTrip(request)
		if err != nil {
			return err
		}
		body, err := io.ReadAll(resp.Body)
		if err := errors.Join(err, resp.Body.Close()); err != nil || resp.Header.Get("Location") != want {
			return errors.Join(err, fmt.Errorf("%s: %s to %q: %s", scheme, resp.Status, resp.Header.Get("Location"), body))
		}
	}
	return nil
}
