package routes

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/steppe-project/steppe/agent/ingress"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

// node fakes a proxy, a server and the node's tasks.
type node struct {
	sync.Mutex
	table    *routing.Table
	yield    map[int]string
	status   ingress.Status
	secrets  *msg.IngressSecretsResponse
	tasks    map[int]TaskPort
	firewall string
	private  bool // the firewall admits a private network
	// hangs keeps Status from answering until it is closed.
	hangs chan struct{}
}

func (n *node) with(f func()) {
	time.Sleep(2 * firewallPoll)
	n.Lock()
	defer n.Unlock()
	f()
}

func (n *node) Sync(_ context.Context, t *routing.Table, _ *routing.Changes, yield map[int]string) (ingress.Status, error) {
	n.Lock()
	defer n.Unlock()
	n.table, n.yield = t, yield
	return n.status, nil
}

func (n *node) Status(context.Context) (ingress.Status, error) {
	if n.hangs != nil {
		<-n.hangs
	}
	n.Lock()
	defer n.Unlock()
	return n.status, nil
}

func (n *node) Ended() <-chan struct{} { return make(chan struct{}) }

func (n *node) start(t *testing.T, file string) *Manager {
	m := New(Config{
		Proxy: n, Ports: []int{80, 443}, File: file, StatusChanged: func() {}, Logger: slog.New(slog.DiscardHandler),
		Firewall: func(public bool) string {
			n.Lock()
			defer n.Unlock()
			if n.private && !public {
				return ""
			}
			return n.firewall
		},
		TaskPorts: func() map[int]TaskPort {
			n.Lock()
			defer n.Unlock()
			return n.tasks
		},
		Secrets: func(context.Context, *msg.IngressSecretsRequest) (*msg.IngressSecretsResponse, error) {
			n.Lock()
			defer n.Unlock()
			if n.secrets == nil {
				return nil, errors.New("no server")
			}
			return n.secrets, nil
		},
	})
	go m.Run(t.Context())
	return m
}

func TestSecretsFollowTheRoutes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "certificates")
		catalog := &Update{
			Full: true,
			Entries: []*routing.Entry{
				{Namespace: "ns", Host: "acme.com", Route: &model.Route{BasicAuth: &model.RouteBasicAuth{Variable: "users"}}, UsersIndex: 3},
				{Namespace: "ns", Host: "own.com", Route: &model.Route{}},
			},
			Certificates: map[string]*msg.CatalogCertificate{"acme.com": {KeyIndex: 1}, "own.com": {KeyIndex: 2}, "unused.com": {KeyIndex: 1}},
		}
		n := &node{}
		n.start(t, file).Publish(t.Context(), catalog)
		n.with(func() {
			if pair, announced := n.table.KeyPairs["acme.com"]; len(n.table.Entries) != 2 || pair != nil || !announced || len(n.table.KeyPairs) != 2 {
				t.Errorf("without a server: %+v", n.table)
			}
			n.secrets = &msg.IngressSecretsResponse{
				KeyPairs: map[string]*routing.KeyPair{"acme.com": {Source: routing.SourceACME, Index: 1},
					"own.com": {Source: routing.SourceVariable, Index: 2}},
				Users: map[string]*routing.Users{"ns/users": {Lines: []string{"ann"}, Index: 3}},
			}
		})
		n.with(func() {
			if n.table.KeyPairs["own.com"] == nil || n.table.Users["ns/users"] == nil {
				t.Errorf("with a server: %+v", n.table)
			}
		})
		if saved, err := os.ReadFile(file); err != nil || strings.Contains(string(saved), "own.com") {
			t.Errorf("a variable's key is on disk: %s, %v", saved, err)
		}

		booted := &node{}
		booted.start(t, file).Publish(t.Context(), catalog)
		booted.with(func() {
			if booted.table.KeyPairs["acme.com"] == nil || booted.table.Users["ns/users"] != nil {
				t.Errorf("after a boot without servers: %+v", booted.table)
			}
		})
	})
}

func TestPortsThatAreTakenOrClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &node{tasks: map[int]TaskPort{80: {"ns", "traefik"}}, status: ingress.Status{Problem: "port 80"}}
		m := n.start(t, filepath.Join(t.TempDir(), "certificates"))
		m.Publish(t.Context(), &Update{Full: true, Entries: []*routing.Entry{{Route: &model.Route{}}}, NodePorts: map[int]string{443: "edge"}})
		n.with(func() {
			if got := fmt.Sprint(n.yield); got != `map[80:job "traefik" 443:the node port of service "edge"]` || m.Status().Problem == "" {
				t.Errorf("yielded %s, status %+v", got, m.Status())
			}
			n.tasks, n.status = nil, ingress.Status{}
		})
		n.with(func() {
			if n.yield[80] != "" || m.Status().Problem != "" {
				t.Errorf("after the task's end: yielded %v, status %+v", n.yield, m.Status())
			}
			n.firewall = "ufw closes 80/tcp"
		})
		n.with(func() {
			if m.Status().Problem != n.firewall {
				t.Errorf("behind a firewall: %+v", m.Status())
			}
		})
	})
}

func TestPrivateAddressesAreNotPublished(t *testing.T) {
	table := newTable(Config{})
	table.tasks = map[int]TaskPort{20000: {Namespace: "ours"}, 20001: {Namespace: "theirs"}}
	for address, want := range map[string]int{
		"10.0.0.1:4646": 1, "127.0.0.1:20000": 1, "127.0.0.1:20001": 0, "127.0.0.1:4646": 0,
		"[::ffff:127.0.0.1]:4646": 0, "0.0.0.0:4646": 0, "169.254.1.1:20000": 0,
	} {
		s := &routing.Service{Instances: []routing.Instance{{Address: netip.MustParseAddrPort(address)}}}
		if got := len(table.withoutPrivate(s, "ours", nil).Instances); got != want {
			t.Errorf("%s: %d instances, want %d", address, got, want)
		}
	}
}

func TestClaimedAddressesOfOthersAreNotPublished(t *testing.T) {
	c := &Update{Owners: routing.NewOwners()}
	c.Machine = c.Owners.AddMachine([]string{"192.0.2.1"})
	table := newTable(Config{Bridge: netip.MustParsePrefix("198.51.100.0/24")})
	tasks := map[int]TaskPort{20000: {Namespace: "ours"}, 20001: {Namespace: "theirs"}}
	for address, want := range map[string]int{"192.0.2.1:20000": 2, "192.0.2.1:9090": 2, "192.0.2.1:20001": 1, "198.51.100.7:80": 1} {
		at := netip.MustParseAddrPort(address)
		c.Services = map[string]*routing.Service{"ours/s": {Instances: []routing.Instance{{Address: at}, {Address: at, Claimed: true}}}}
		table.apply(c)
		table.followPorts(c, tasks)
		if got := len(table.Services["ours/s"].Instances); got != want {
			t.Errorf("%s: %d instances, want %d", address, got, want)
		}
	}
}

func TestProxyThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &node{hangs: make(chan struct{})}
		m := n.start(t, filepath.Join(t.TempDir(), "certificates"))
		m.Publish(t.Context(), &Update{Full: true, Entries: []*routing.Entry{{Route: &model.Route{}}}})
		time.Sleep(statusPoll + answerPatience)
		synctest.Wait()
		if got := m.Status().Problem; !strings.Contains(got, "does not answer") {
			t.Errorf("problem = %q, want a proxy that does not answer", got)
		}
		close(n.hangs)
		synctest.Wait()
		if got := m.Status().Problem; got != "" {
			t.Errorf("problem = %q after the answer, want none", got)
		}
	})
}

// A problem would cost the node its DNS records and the floating address, although its sites may be meant to be private.
func TestPortsClosedToVisitorsAreOnlyAWarning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &node{firewall: "ufw closes 80/tcp", private: true}
		m := n.start(t, filepath.Join(t.TempDir(), "certificates"))
		for _, tc := range []struct {
			host, want string
			proxies    []string
		}{{"web.localhost", "", nil}, {"shop.example", n.firewall, nil}, {"shop.example", "", []string{"10.0.0.5"}}} {
			entries := []*routing.Entry{{Host: tc.host, Route: &model.Route{}}}
			m.Publish(t.Context(), &Update{Full: true, Entries: entries, Settings: msg.CatalogIngress{TrustedProxies: tc.proxies}})
			if m.Closed() != tc.want || m.Status().Problem != "" {
				t.Errorf("%+v: closed %q, status %+v", tc, m.Closed(), m.Status())
			}
		}
	})
}

func TestANewCertificateIsAppended(t *testing.T) {
	s := newSecrets(Config{File: filepath.Join(t.TempDir(), "certificates"), Logger: slog.New(slog.DiscardHandler)})
	saved := func(hosts ...string) string {
		u, answer := &Update{Full: true, Certificates: map[string]*msg.CatalogCertificate{}}, map[string]*routing.KeyPair{}
		for _, host := range hosts {
			u.Entries = append(u.Entries, &routing.Entry{Host: host, Route: &model.Route{}})
			u.Certificates[host], answer[host] = &msg.CatalogCertificate{KeyIndex: 1}, &routing.KeyPair{Source: routing.SourceACME, Index: 1}
		}
		s.want(u)
		s.add(&msg.IngressSecretsResponse{KeyPairs: answer})
		s.save()
		if read, err := readKeyPairs(s.cfg.File); err != nil || len(read) != len(hosts) {
			t.Errorf("%v are read as %v, %v", hosts, read, err)
		}
		data, _ := os.ReadFile(s.cfg.File)
		return string(data)
	}
	first := saved("a.com", "b.com")
	if added, kept := strings.CutPrefix(saved("a.com", "b.com", "c.com"), first); !kept || strings.Contains(added, "a.com") {
		t.Errorf("the file was written anew: %s", added)
	}
	if text := saved("a.com", "c.com"); strings.Contains(text, "b.com") {
		t.Errorf("a key has outstayed its route: %s", text)
	}
}
