package netpolicy

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"reflect"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/mesh"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/reach"
	"github.com/steppe-project/steppe/plugins"
)

func assigned(jobs ...string) []*msg.AssignedAlloc {
	var out []*msg.AssignedAlloc
	for _, id := range jobs {
		job := &model.Job{ID: id, TaskGroups: []*model.TaskGroup{{}}}
		out = append(out, &msg.AssignedAlloc{Alloc: &model.Allocation{ID: id, Namespace: "shop", JobID: id}, Job: job})
	}
	return out
}

// catalogue lets the job web connect to the job db. Node 1 is the guard's, and node 3 is outside the network.
func catalogue(index uint64) *Catalog {
	db := &policy.Policy{Namespace: "shop", Subject: policy.Subject{Job: "db"}, Rules: model.NetworkPolicy{Inbound: &model.NetworkRules{
		Allow: []*model.NetworkRule{{Job: "web", Ports: []string{"5432/tcp"}}, {CIDR: "2001:db8::/32"}, {Ports: []string{"53/udp"}}},
	}}}
	web := func(namespace, node, address string) *policy.Instance {
		return &policy.Instance{Namespace: namespace, JobID: "web", NodeID: node, Addresses: []string{address}}
	}
	return &Catalog{
		Index: index, Policies: policy.NewSet(slices.Values([]*policy.Policy{db})),
		Peers: map[string]*mesh.Peer{"2": {Blocks: []string{"10.208.2.0/24"}, Aliases: map[string]string{"172.26.64.3": "10.208.2.9"}}},
		Instances: []*policy.Instance{
			web("shop", "1", "172.26.64.2"), web("shop", "2", "10.208.2.2"), web("shop", "2", "172.26.64.3"),
			web("shop", "2", "172.26.64.4"), web("shop", "3", "172.26.64.5"), web("other", "2", "10.208.2.3"),
		},
	}
}

func TestCompile(t *testing.T) {
	u := compile(catalogue(1), "1", assigned("web", "db"), nil, &memo{})
	if len(u.Guards) != 1 || u.Guards[0].ID != "db" || u.Guards[0].Outbound != nil {
		t.Fatalf("%+v", u)
	}
	const want = "[{1 invalid Prefix [] false [{6 5432 5432}]} {0 2001:db8::/32 [] false []} " +
		"{0 ::/0 [] false [{17 53 53}]} {0 0.0.0.0/0 [] false [{17 53 53}]}] " +
		"[[10.208.2.2 10.208.2.9 172.26.64.2]]"
	if got := fmt.Sprint(u.Guards[0].Inbound.Rules, u.Sets); got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

func TestARangeMatchesNodesInTheTunnel(t *testing.T) {
	rule := &model.NetworkRule{CIDR: "192.0.2.0/24", Except: []string{"192.0.2.3"}, Ports: []string{"80/tcp"}}
	p := &policy.Policy{Namespace: "shop", Rules: model.NetworkPolicy{Inbound: &model.NetworkRules{Allow: []*model.NetworkRule{rule}}}}
	c := &Catalog{Policies: policy.NewSet(slices.Values([]*policy.Policy{p})), Peers: map[string]*mesh.Peer{}}
	for i, address := range []string{"192.0.2.1", "192.0.2.2", "192.0.2.3", "198.51.100.4"} {
		c.Peers[fmt.Sprint(i+1)] = &mesh.Peer{Address: address, Blocks: []string{fmt.Sprintf("10.208.%d.0/24", i+1)}}
	}
	u := compile(c, "1", assigned("db"), nil, &memo{})
	if got := fmt.Sprint(u.Guards[0].Inbound.Rules[1:], u.Sets); got != "[{1 invalid Prefix [] false [{6 80 80}]}] [[10.208.2.0 10.208.2.1]]" {
		t.Error(got)
	}
}

func TestRoutedPortsCloseAfterAWhile(t *testing.T) {
	routed, start := routedPorts{}, time.Now()
	own, other := Routed{"_nomad-task-db-group-g-db-http", 80}, Routed{"_nomad-task-web-group-db-db-http", 81}
	for _, step := range []struct {
		at      time.Duration
		current []Routed
		want    string
	}{{0, []Routed{own, other}, "[80]"}, {time.Hour, nil, "[80]"}, {time.Hour + routedGrace/2, nil, "[80]"}, {time.Hour + routedGrace, nil, "[]"}} {
		routed.follow(step.current, start.Add(step.at))
		if got := fmt.Sprint(compile(catalogue(1), "1", assigned("db"), routed, &memo{}).Guards[0].Routed); got != step.want {
			t.Errorf("after %v: %s, want %s", step.at, got, step.want)
		}
	}
}

type plugin struct {
	plugins.Network
	plugins.PolicyEnforcer
	guards  []int
	refusal error
}

func (p *plugin) SyncPolicy(_ context.Context, u *plugins.PolicyUpdate) error {
	p.guards = append(p.guards, len(u.Guards))
	return p.refusal
}

func TestNothingStartsUnguarded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, marker := &plugin{}, filepath.Join(t.TempDir(), "marker")
		start := func() *Guard {
			return New(Config{
				NodeID: "1", Marker: marker, ProblemChanged: func() {}, Logger: slog.New(slog.DiscardHandler),
				Plugin: func(context.Context) (plugins.Network, error) { return p, nil }, Allocs: func() []*msg.AssignedAlloc { return assigned("db") },
			})
		}
		g := start()
		expect := func(why string, admitted bool, guards ...int) {
			t.Helper()
			if err := g.Admit(t.Context()); (err == nil) != admitted || err != nil && !plugins.IsRecoverable(err) || !slices.Equal(p.guards, guards) {
				t.Errorf("%s: %v, and the plugin got %v guards", why, err, p.guards)
			}
			p.guards = nil
		}
		expect("a cluster without policies", true)
		g.Apply(&Catalog{})
		g.Require(7)
		expect("an assignment that is ahead of the catalogue", false)
		time.AfterFunc(time.Second, func() { g.Apply(catalogue(7)) })
		expect("a catalogue that catches up", true, 1)
		expect("nothing new", true)

		g = start()
		expect("a boot without a catalogue", false)
		g.Apply(catalogue(7))
		p.refusal = errors.New("no such module")
		expect("a plugin that fails", false, 1)
		p.refusal = nil
		if err := g.Clear(t.Context()); err != nil || g.Problem() != "" {
			t.Error(err, g.Problem())
		}
		g = start()
		expect("after the last policy", true, 0)
	})
}

func TestOneUpdateServesTheStartsThatWaitedForIt(t *testing.T) {
	p, allocs := &plugin{}, assigned("db")
	g := New(Config{
		NodeID: "1", Marker: filepath.Join(t.TempDir(), "marker"), ProblemChanged: func() {}, Logger: slog.New(slog.DiscardHandler),
		Plugin: func(context.Context) (plugins.Network, error) { return p, nil }, Allocs: func() []*msg.AssignedAlloc { return allocs },
	})
	g.Apply(catalogue(1))
	waitsSince := g.rounds.Load()
	if err := g.Admit(t.Context()); err != nil {
		t.Fatal(err)
	}
	allocs = append(allocs, assigned("db")...)
	allocs[1].Alloc.ID = "later"
	if err := g.cover(t.Context(), 1, waitsSince); err != nil || !slices.Equal(p.guards, []int{1}) {
		t.Errorf("a start that has waited through an update: %v, and the plugin got %v guards", err, p.guards)
	}
	if err := g.Admit(t.Context()); err != nil || !slices.Equal(p.guards, []int{1, 2}) {
		t.Errorf("a later start: %v, and the plugin got %v guards", err, p.guards)
	}
}

func TestANodeJudgesTheClientsOfInstancesThatAdmitIt(t *testing.T) {
	guarded := func(job, cidr string) *policy.Policy {
		rules := &model.NetworkRules{Allow: []*model.NetworkRule{{Job: "web"}, {CIDR: cidr}}}
		return &policy.Policy{Namespace: "shop", Subject: policy.Subject{Job: job}, Rules: model.NetworkPolicy{Inbound: rules}}
	}
	all := []*policy.Policy{guarded("private", "10.0.0.0/8"), guarded("lan", "192.0.2.0/24"), guarded("office", "198.51.100.0/24")}
	c := &Catalog{Policies: policy.NewSet(slices.Values(all)), Peers: map[string]*mesh.Peer{
		"1": {Address: "192.0.2.1", Blocks: []string{"10.208.1.0/24"}}, "2": {Blocks: []string{"10.208.2.0/24"}},
	}}
	for i, job := range []string{"private", "private", "lan", "office", "open"} {
		c.Instances = append(c.Instances, &policy.Instance{Namespace: "shop", JobID: job, NodeID: "2", Addresses: []string{fmt.Sprint("10.208.2.", 9-i)}})
	}
	var got []string
	for _, g := range compile(c, "1", nil, nil, &memo{}).Guards {
		got = append(got, fmt.Sprint(g.Remote, g.Inbound.Rules))
	}
	if want := []string{"[10.208.2.8 10.208.2.9] [{0 10.0.0.0/8 [] false []}]", "[10.208.2.7] [{0 192.0.2.0/24 [] false []}]"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}

func TestANodeKeepsItsContainersFromClosedPortsOfOthers(t *testing.T) {
	c := &Catalog{
		Policies: policy.NewSet(slices.Values([]*policy.Policy{})), Boundaries: &reach.Boundaries{Enforced: true, Open: []string{"open"}},
		Peers: map[string]*mesh.Peer{"1": {}, "2": {Blocks: []string{"10.208.2.0/24"}}}, Members: map[string][]string{"2": {"127.0.0.1", "192.0.2.2"}},
	}
	for i, namespace := range []string{"shop", "blog", "wiki", "open"} {
		c.Instances = append(c.Instances, &policy.Instance{Namespace: namespace, NodeID: "2", Private: []policy.PortPair{{Host: 20000 + uint16(i)}}})
	}
	c.Instances = append(c.Instances,
		&policy.Instance{Namespace: "blog", NodeID: "2", Addresses: []string{"10.208.2.2"}, Private: []policy.PortPair{{Host: 21000, Inside: 80}}})
	u := compile(c, "1", assigned("web"), nil, &memo{})
	if got := fmt.Sprint(u.Shortcuts); got != "[{192.0.2.2:21000 10.208.2.2:80}]" {
		t.Errorf("got the shortcuts %s", got)
	}
	var got []string
	for _, g := range u.Guards[1:] {
		got = append(got, fmt.Sprint(g.Published, u.Locals[g.Inbound.Rules[0].Set-1]))
	}
	if want := []string{"[192.0.2.2:20001 192.0.2.2:20002] []", "[192.0.2.2:20000] [web]"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}

func TestSetsKeepTheirPositions(t *testing.T) {
	c := &Catalog{Policies: policy.NewSet(slices.Values([]*policy.Policy{})), Boundaries: &reach.Boundaries{Enforced: true}}
	c.Peers = map[string]*mesh.Peer{"1": {}}
	allocs, m := assigned("a", "b"), &memo{}
	allocs[0].Alloc.Namespace = "blog"
	before := compile(c, "1", allocs, nil, m).Guards[1]
	if after := compile(c, "1", allocs[1:], nil, m).Guards[0]; !reflect.DeepEqual(before, after) {
		t.Errorf("the end of another instance changes %+v to %+v", before.Inbound, after.Inbound)
	}
}
