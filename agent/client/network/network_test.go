package network

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/steppe-project/steppe/agent/client/attach"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
)

const allocID = "0a1b2c3d-0000-4000-8000-000000000001"

// group is one with tasks "name:driver" and the ports http (80 inside) and db.
func group(mode string, tasks ...string) attach.Alloc {
	g := &model.TaskGroup{Name: "g"}
	if mode != "" {
		g.Networks = []*model.NetworkResource{{Mode: mode}}
	}
	for _, t := range tasks {
		name, driver, _ := strings.Cut(t, ":")
		g.Tasks = append(g.Tasks, &model.Task{Name: name, Driver: driver, Config: map[string]any{}})
	}
	a := &model.Allocation{ID: allocID, TaskGroup: "g",
		AllocatedResources: &model.AllocatedResources{Shared: model.AllocatedSharedResources{Ports: []model.PortMapping{
			{Label: "http", Value: 21000, To: 80, HostIP: "192.0.2.1"}, {Label: "db", Value: 21001, HostIP: "192.0.2.1"},
			{Label: "db", Value: 21002, HostIP: "192.0.2.1", Task: "own"},
		}}}}
	return attach.Alloc{Alloc: a, Job: &model.Job{ID: "j", TaskGroups: []*model.TaskGroup{g}}, Group: g}
}

func contained(driver string) bool { return driver == "docker" }

// words is a plan in one line: for each network its kind, its tasks and its ports.
func words(nets []*Net) string {
	var out []string
	for _, n := range nets {
		kind := map[plugins.NetMode]string{plugins.NetGroup: "group", plugins.NetTask: "task"}[n.Mode]
		if n.Request.Isolated {
			kind += " isolated"
		}
		text := kind + " " + strings.Join(n.Tasks, "+")
		for _, p := range n.Request.Ports {
			if p.Soft {
				continue
			}
			text += fmt.Sprintf(" %s:%d>%d", p.Label, p.HostPort, p.To)
		}
		out = append(out, text)
	}
	return strings.Join(out, "; ")
}

// TestServiceBesideLoopback: other nodes reach a service whose port is published on the loopback.
func TestServiceBesideLoopback(t *testing.T) {
	a := group("bridge", "a:docker")
	a.Group.Services = []*model.Service{{Name: "web", PortLabel: "80"}}
	for network, want := range map[string]bool{"": false, "loopback": true} {
		a.Group.Networks[0].DynamicPorts = []model.Port{{Label: "http", HostNetwork: network}}
		if nets, err := Plan(a, contained); err != nil || strings.Contains(words(nets), "service.80:0>80") != want {
			t.Errorf("host network %q: %s, %v", network, words(nets), err)
		}
	}
}

func TestPlan(t *testing.T) {
	for _, c := range []struct {
		name    string
		alloc   attach.Alloc
		configs map[string]map[string]any
		want    string // "!" begins an error
	}{
		{name: "no containers", alloc: group("", "a:exec", "b:raw_exec"), want: ""},
		{name: "bridge", alloc: group("bridge", "a:exec", "b:docker"), want: "group a+b http:21000>80 db:21001>0 db:21002>0"},
		{name: "none", alloc: group("none", "a:exec"), want: "group isolated a"},
		{name: "unknown mode", alloc: group("weave", "a:exec"), want: `!the network mode "weave" is not known`},
		{name: "CNI", alloc: group("cni/x", "a:exec", "b:docker"), want: "group a+b http:21000>80 db:21001>0 db:21002>0"},
		{name: "each container for itself", alloc: group("", "a:docker", "b:docker"), want: "task a; task b"},
		{name: "ports by name", alloc: group("host", "a:docker", "b:docker"),
			configs: map[string]map[string]any{"a": {"ports": []any{"http"}}, "b": {"port_map": []map[string]any{{"db": 5432}}}},
			want:    "task a http:21000>80; task b db:21001>5432"},
		{name: "a task's own ports", alloc: group("", "own:docker"), want: "task own db:21002>0"},
		{name: "port_map as a text in a map", alloc: group("", "a:docker"),
			configs: map[string]map[string]any{"a": {"port_map": map[string]any{"http": "8080"}}}, want: "task a http:21000>8080"},
		{name: "taken twice", alloc: group("", "a:docker", "b:docker"),
			configs: map[string]map[string]any{"a": {"ports": []any{"http"}}, "b": {"ports": []string{"http"}}},
			want:    `!task "b": the port "http" is published by task "a" already`},
		{name: "no such port", alloc: group("", "a:docker"), configs: map[string]map[string]any{"a": {"ports": []any{"web"}}},
			want: `!task "a": the port "web" is not in a network block`},
		{name: "on the machine", alloc: group("bridge", "a:docker", "b:exec"), configs: map[string]map[string]any{"a": {"network_mode": "host"}},
			want: "group b http:21000>80 db:21001>0 db:21002>0"},
		{name: "a container alone", alloc: group("", "a:docker"), configs: map[string]map[string]any{"a": {"network_mode": "none"}}, want: "task isolated a"},
		{name: "a network by name", alloc: group("", "a:docker"), configs: map[string]map[string]any{"a": {"network_mode": "backend"}},
			want: `!task "a": network_mode = "backend": there are no networks by name`},
		{name: "a bad port", alloc: group("", "a:docker"), configs: map[string]map[string]any{"a": {"port_map": map[string]any{"http": 80.5}}},
			want: `!task "a": port_map: http = 80.5 is not a port`},
	} {
		t.Run(c.name, func(t *testing.T) {
			for _, task := range c.alloc.Group.Tasks {
				maps.Copy(task.Config, c.configs[task.Name])
			}
			nets, err := Plan(c.alloc, contained)
			got := words(nets)
			if err != nil {
				got = "!" + err.Error()
			}
			if got != c.want && !(strings.HasPrefix(c.want, "!") && strings.HasPrefix(got, c.want)) {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

// fake is a network plugin that keeps names.
type fake struct {
	plugins.Network
	mu   sync.Mutex
	nets map[string]bool
	fail string // part of the id of a network that cannot be made
}

func (f *fake) Attach(_ context.Context, r *plugins.NetworkRequest) (*plugins.NetworkStatus, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.fail != "" && strings.Contains(r.ID, f.fail) {
		return nil, errors.New("no room")
	}
	f.nets[r.ID] = true
	return &plugins.NetworkStatus{ID: r.ID, Path: "/ns/" + r.ID, Interface: "eth0", Address: "172.26.64.5/20",
		DNS: &plugins.DNSConfig{Servers: []string{"192.0.2.53"}}}, nil
}

func (f *fake) Detach(_ context.Context, id string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.nets, id)
	return nil
}

func (f *fake) Attached(context.Context) ([]string, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Sorted(maps.Keys(f.nets)), nil
}

func holdOn(f *fake) *Attacher {
	return NewAttacher(func(context.Context) (plugins.Network, error) { return f, nil }, func(_ context.Context, driver string) (*plugins.Capabilities, error) {
		return &plugins.Capabilities{Images: contained(driver), NetModes: []plugins.NetMode{plugins.NetHost, plugins.NetGroup, plugins.NetTask}}, nil
	})
}

func TestHold(t *testing.T) {
	f := &fake{nets: map[string]bool{}}
	h, ctx := holdOn(f), t.Context()
	a := group("", "a:docker", "b:docker", "c:exec")
	a.Group.Tasks[0].Config["port_map"] = map[string]any{"http": 8080}
	for range 2 { // taken again by an agent that has restarted
		given, err := h.Attach(ctx, a)
		if err != nil {
			t.Fatal(err)
		}
		got := given.Task("a")
		if got.Network.Mode != plugins.NetTask || got.Network.Address != "172.26.64.5" || got.Network.Hostname != "0a1b2c3d" ||
			got.Ports["http"] != 8080 || got.DNS.Servers[0] != "192.0.2.53" {
			t.Errorf("%+v %+v", got, got.Network)
		}
		if given.Task("c").Network != nil || given.Task("b").Network.Path == got.Network.Path ||
			!given.NeedsDetach || !slices.Equal(given.Bound, []int{21000}) {
			t.Errorf("%+v", given)
		}
	}
	if ids, err := h.Attached(ctx); err != nil || !slices.Equal(ids, []string{allocID}) || len(f.nets) != 2 {
		t.Errorf("%v %v %v", ids, err, f.nets)
	}
	if err := h.Detach(ctx, allocID); err != nil || len(f.nets) != 0 {
		t.Errorf("%v %v", err, f.nets)
	}
	f.fail = taskID(allocID, "b")
	if _, err := h.Attach(ctx, a); err == nil || len(f.nets) != 0 {
		t.Errorf("%v, left %v", err, f.nets)
	}
	if given, err := h.Attach(ctx, group("", "c:exec")); err != nil || given.NeedsDetach {
		t.Errorf("%+v %v", given, err)
	}
}

func TestHostDNS(t *testing.T) {
	f := &fake{nets: map[string]bool{}}
	h, a := holdOn(f), group("", "a:docker", "b:exec")
	a.Group.Tasks[0].Config["network_mode"] = "host"
	a.Group.Networks = []*model.NetworkResource{{DNS: &model.DNSConfig{Searches: []string{"example.org"}}}}
	given, err := h.Attach(t.Context(), a)
	if err != nil {
		t.Fatal(err)
	}
	if dns := given.Task("a").DNS; !given.NeedsDetach || len(dns.Servers) != 1 || len(dns.Searches) != 1 || len(given.Task("b").DNS.Servers) != 0 {
		t.Errorf("%+v with %+v", given, dns)
	}
	if err := h.Detach(t.Context(), allocID); err != nil || len(f.nets) != 0 {
		t.Errorf("%v, left %v", err, f.nets)
	}
	f.fail = allocID
	if given, err := h.Attach(t.Context(), a); err != nil || given.NeedsDetach {
		t.Errorf("on a node without networks: %+v, %v", given, err)
	}
}

func TestPlace(t *testing.T) {
	base := t.TempDir()
	first, err := findPlace(base, "/var/lib/a")
	if err != nil {
		t.Fatal(err)
	}
	second, err := findPlace(base, "/var/lib/b")
	if err != nil || first.Bridge != "steppe0" || second.Bridge != "steppe1" || second.Subnet != "172.26.80.0/20" {
		t.Fatalf("%+v %+v %v", first, second, err)
	}
	if again, err := findPlace(base, "/var/lib/b"); err != nil || again.Dir != second.Dir {
		t.Errorf("%+v %v", again, err)
	}
	for _, name := range []string{"common.json", "new-123"} { // the plugin was writing the second when it was stopped
		if err := os.WriteFile(filepath.Join(first.Dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := first.Leave(); err != nil {
		t.Fatal(err)
	}
	if next, err := findPlace(base, "/var/lib/c"); err != nil || next.Dir != first.Dir {
		t.Errorf("%+v %v", next, err)
	}
}

// Agents come and go for ever, and leave alone those that run, rest or have networks.
func TestPlacesOfAgentsThatAreGone(t *testing.T) {
	base := t.TempDir()
	find := func(state string) *Place {
		p, err := findPlace(base, state)
		if err != nil {
			t.Fatal(err)
		}
		return p
	}
	running := find("/gone/running")
	resting := find(t.TempDir())
	used := find("/gone/used")
	defer running.Close()
	resting.Close()
	used.Close()
	if err := os.MkdirAll(filepath.Join(used.Dir, "records", "a"), 0o700); err != nil {
		t.Fatal(err)
	}
	for n := range 2 * maxPlaces {
		p := find("/gone/" + strconv.Itoa(n))
		if p.Dir == running.Dir || p.Dir == resting.Dir || p.Dir == used.Dir || !netip.MustParsePrefix(p.Subnet).Addr().IsPrivate() {
			t.Fatalf("agent %d got %+v", n, p)
		}
		p.Close()
	}
}

func TestAHostnameIsNoNumber(t *testing.T) {
	for id, want := range map[string]string{"25068579-0123-4567": "25068579-0123", "2506a579-0123-4567": "2506a579"} {
		if got := hostname(attach.Alloc{Alloc: &model.Allocation{ID: id}, Group: &model.TaskGroup{}}); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
