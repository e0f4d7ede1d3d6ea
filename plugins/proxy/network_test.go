package proxy_test

import (
	"context"
	"errors"
	"net/netip"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/plugins"
	"github.com/steppe-project/steppe/plugins/proxy"
	"github.com/steppe-project/steppe/plugins/serve"
	"github.com/steppe-project/steppe/plugins/wire/network"
	"google.golang.org/grpc"
)

// wired is a network plugin that remembers what it was asked for.
type wired struct {
	plugins.Network
	asked  *plugins.NetworkRequest
	update *plugins.ServiceUpdate
}

var attached = plugins.NetworkStatus{
	ID: "a", Path: "/run/netns/a", Interface: "eth0", Address: "172.26.64.2", Gateway: "172.26.64.1",
	DNS:    &plugins.DNSConfig{Servers: []string{"192.0.2.1"}, Searches: []string{"example.org"}},
	Chosen: map[string]int{"http": 32001},
}

func (w *wired) PluginInfo(context.Context) (*plugins.Info, error) {
	return &plugins.Info{Type: plugins.TypeNetwork, Name: "wired", Version: "0.1.0", APIVersions: []string{plugins.NetworkVersion}}, nil
}

func (w *wired) Fingerprint(ctx context.Context) (<-chan *plugins.Fingerprint, error) {
	ch := make(chan *plugins.Fingerprint, 1)
	ch <- &plugins.Fingerprint{Health: plugins.Healthy, Description: "ready"}
	context.AfterFunc(ctx, func() { close(ch) })
	return ch, nil
}

func (w *wired) Attach(_ context.Context, r *plugins.NetworkRequest) (*plugins.NetworkStatus, error) {
	w.asked = r
	if len(r.Ports) == 0 {
		return nil, plugins.Recoverable(errors.New("port 80 is taken"))
	}
	return &attached, nil
}

func (w *wired) Check(_ context.Context, id string) error { return errors.New(id + " has no bridge") }
func (w *wired) Detach(context.Context, string) error     { return nil }
func (w *wired) Attached(context.Context) ([]string, error) {
	return []string{"a", "b"}, nil
}

func TestNetwork(t *testing.T) {
	w := &wired{}
	n := proxy.NewNetwork(connect(t, func(s *grpc.Server) { serve.RegisterNetwork(s, w) }))
	ctx, cancel := context.WithCancel(deadline(t))
	defer cancel()
	if info, err := n.PluginInfo(ctx); err != nil || info.Type != plugins.TypeNetwork {
		t.Errorf("%+v, %v", info, err)
	}
	ch, err := n.Fingerprint(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if f := receive(ch); f == nil || f.Health != plugins.Healthy || f.Description != "ready" {
		t.Errorf("fingerprint %+v", f)
	}
	r := &plugins.NetworkRequest{ID: "a", HostDNS: true,
		Ports: []plugins.PublishedPort{{Label: "http", HostIP: "192.0.2.7", HostPort: 8080, To: 80, MembersOnly: true, Loopback: true}}}
	r.Namespace, r.Upstreams = "shop", []plugins.Upstream{{Address: "127.0.0.2", Port: 5432, Namespace: "data", Service: "db"}}
	if got, err := n.Attach(ctx, r); err != nil || !reflect.DeepEqual(got, &attached) || !reflect.DeepEqual(w.asked, r) {
		t.Errorf("Attach: %+v, %v; the plugin was asked for %+v", got, err, w.asked)
	}
	if _, err := n.Attach(ctx, &plugins.NetworkRequest{ID: "b", Isolated: true}); !plugins.IsRecoverable(err) || err.Error() != "port 80 is taken" {
		t.Errorf("Attach with a taken port: %v", err)
	}
	if err := n.Check(ctx, "a"); err == nil || err.Error() != "a has no bridge" {
		t.Errorf("Check: %v", err)
	}
	if err := n.Detach(ctx, "a"); err != nil {
		t.Errorf("Detach: %v", err)
	}
	if ids, err := n.Attached(ctx); err != nil || !reflect.DeepEqual(ids, []string{"a", "b"}) {
		t.Errorf("Attached: %q, %v", ids, err)
	}
}

// careless is a network plugin that sends incomplete responses.
type careless struct {
	network.UnimplementedNetworkServer
}

func (careless) Attach(context.Context, *network.AttachRequest) (*network.AttachResponse, error) {
	return &network.AttachResponse{Id: "a"}, nil
}

func TestCarelessNetwork(t *testing.T) {
	n := proxy.NewNetwork(connect(t, func(s *grpc.Server) { network.RegisterNetworkServer(s, careless{}) }))
	if s, err := n.Attach(deadline(t), &plugins.NetworkRequest{ID: "a"}); err == nil {
		t.Errorf("a network without a namespace is accepted: %+v", s)
	}
	if err := n.Detach(deadline(t), "a"); !errors.Is(err, errors.ErrUnsupported) {
		t.Errorf("Detach: %v", err)
	}
}

func (w *wired) SyncServices(_ context.Context, u *plugins.ServiceUpdate) error {
	w.update = u
	return nil
}

// TestSyncServices sends a catalogue that is larger than gRPC's default limit for a message.
func TestSyncServices(t *testing.T) {
	addr := netip.MustParseAddr("240.96.0.1")
	large := &plugins.ServiceUpdate{
		Full: true, Range: netip.MustParsePrefix("240.96.0.0/16"), Members: []netip.Addr{netip.MustParseAddr("192.0.2.1")},
		Removed: []plugins.ServiceName{{Namespace: "a", Name: "b"}}, Services: []*plugins.Service{{Endpoints: []plugins.Endpoint{{}}}},
	}
	for range 100 {
		large.Services = append(large.Services, &plugins.Service{
			ServiceName: plugins.ServiceName{Namespace: "shop", Name: "web"}, Address: addr,
			Instances: map[string]netip.Addr{"0": addr.Next()}, Headless: true, PreferLocal: true, Unused: true,
			Endpoints: []plugins.Endpoint{{
				Port: 80, NodePort: 30080, Target: netip.MustParseAddrPort("192.0.2.1:81"), Announced: netip.MustParseAddrPort("[2001:db8::1]:0"),
				Local: true, Ready: true, Direct: true, Weight: 3, Instance: "0", Tags: []string{strings.Repeat("x", 50_000)},
			}},
		})
	}
	w := &wired{}
	n := proxy.NewNetwork(connect(t, func(s *grpc.Server) { serve.RegisterNetwork(s, w) }))
	for i, u := range []*plugins.ServiceUpdate{large, {Full: true}} {
		if err := n.SyncServices(deadline(t), u); err != nil || !reflect.DeepEqual(w.update, u) {
			t.Errorf("update %d did not arrive as it was sent: %v", i, err)
		}
	}
	plain := proxy.NewNetwork(connect(t, func(s *grpc.Server) { serve.RegisterNetwork(s, struct{ plugins.Network }{w}) }))
	if err := plain.SyncServices(deadline(t), large); !errors.Is(err, errors.ErrUnsupported) {
		t.Errorf("a plugin that is no balancer: %v", err)
	}
}

// meshed is a network plugin that answers with what it was given before.
type meshed struct {
	plugins.Network
	update *plugins.MeshUpdate
	status *plugins.MeshStatus
	links  []plugins.MeshLink
}

func (m *meshed) SyncMesh(_ context.Context, u *plugins.MeshUpdate) (*plugins.MeshStatus, error) {
	m.update = u
	return m.status, nil
}

func (m *meshed) ProbeMesh(_ context.Context, ids []string) ([]plugins.MeshLink, error) {
	return m.links[:len(ids)], nil
}

// TestMesh sends as many peers as a cluster can have nodes.
func TestMesh(t *testing.T) {
	endpoint, blocks := netip.MustParseAddrPort("[2001:db8::1]:4650"), []netip.Prefix{netip.MustParsePrefix("10.208.1.0/24")}
	u := &plugins.MeshUpdate{Full: true, Removed: []string{"gone"}, MeshSettings: plugins.MeshSettings{
		Range: netip.MustParsePrefix("10.208.0.0/12"), Blocks: blocks, InUse: true, Address: endpoint.Addr(),
		Port: 4650, MTU: 1300, PrivateKey: "own", Keepalive: true,
	}}
	for range 10_000 {
		id := strings.Repeat("i", 36)
		u.Peers = append(u.Peers, plugins.MeshPeer{ID: id, PublicKey: strings.Repeat("k", 44), Endpoint: endpoint, Via: id, Blocks: blocks, MTU: 1420})
	}
	m := &meshed{
		status: &plugins.MeshStatus{MTU: 1420, Needed: 3, Aliases: map[netip.Addr]netip.Addr{blocks[0].Addr(): blocks[0].Addr().Next()},
			Kernel: true, Problem: "p"},
		links: []plugins.MeshLink{{ID: "a", Endpoint: endpoint, Via: "b", Handshake: time.Unix(7, 1), RoundTrip: time.Second, MTU: 1300},
			{ID: "b", Problem: "p"}},
	}
	n := proxy.NewNetwork(connect(t, func(s *grpc.Server) { serve.RegisterNetwork(s, m) }))
	if status, err := n.SyncMesh(deadline(t), u); err != nil || !reflect.DeepEqual(m.update, u) || !reflect.DeepEqual(status, m.status) {
		t.Errorf("the update or the status %+v has changed on its way: %v", status, err)
	}
	if links, err := n.ProbeMesh(deadline(t), []string{"a", "b"}); err != nil || !reflect.DeepEqual(links, m.links) {
		t.Errorf("%+v, %v", links, err)
	}
}
