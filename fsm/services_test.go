package fsm_test

import (
	"fmt"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/feature"
)

func serviceJob(id string, names ...string) *fsm.RegisterJob {
	j := testJob(id, 1)
	for _, name := range names {
		j.TaskGroups[0].Services = append(j.TaskGroups[0].Services, &model.Service{Name: name})
	}
	return &fsm.RegisterJob{Job: j}
}

// placedIndex is the entry in which placed registers job1.
const placedIndex = 16

// placed is a machine with the allocations alloc1 to alloc6 of job1 on node1 and node2.
func placed(t *testing.T, level feature.Level) *machine {
	m := newMachine(t)
	g := &model.PlanGroup{TaskGroup: "web"}
	for i := range 6 {
		node := fmt.Sprint("node", 1+i%2)
		m.must(&fsm.RegisterNode{Node: &model.Node{ID: node, SecretID: "s", Status: model.NodeStatusReady}})
		g.Placements = append(g.Placements, &model.Placement{ID: fmt.Sprint("alloc", i+1), NodeID: node, Index: i})
	}
	m.must(&fsm.FeatureLevel{Level: level}, serviceJob("job1", "a"))
	m.must(&fsm.ApplyPlan{Plan: &model.Plan{EvalID: "e", Namespace: "default", JobID: "job1", Groups: []*model.PlanGroup{g}}})
	return m
}

func reportOf(alloc, status string, services ...*model.AllocService) *fsm.UpdateAllocs {
	return &fsm.UpdateAllocs{Updates: []*model.AllocUpdate{{ID: alloc, ClientStatus: status, Services: services}}}
}

func (d draw) catalog() fsm.Body {
	alloc := d.one("alloc", 6)
	node := d.one("node", 2)
	name := d.of("a", "b", "c")
	switch d.count(13) {
	case 5:
		return &fsm.NodeStatus{Updates: []fsm.NodeStatusUpdate{{NodeID: node, Status: d.of("down", "disconnected", "ready")}}}
	case 6:
		return &fsm.RegisterNode{Node: &model.Node{ID: node, SecretID: "s", Status: d.of("ready", "away"), Datacenter: d.of("x", "y")}}
	case 7:
		return &fsm.DeleteRegistration{Namespace: "default", Name: name, ID: alloc + "-1"}
	case 8:
		return &fsm.SettleAddresses{Range: d.of("", "240.0.0.0/29", "240.0.0.0/30", "240.0.1.0/28"), Renumber: d.yes()}
	case 9:
		return serviceJob(d.job(), name, d.one("s", 5))
	case 10:
		stop := &model.PlanStop{ID: alloc, ClientStatus: d.of("", "lost", "unknown"), KeepDesired: d.yes()}
		return &fsm.ApplyPlan{Plan: &model.Plan{EvalID: "e", Namespace: "default", JobID: "job1", Stops: []*model.PlanStop{stop}}}
	case 11, 12, 13:
		return d.body()
	}
	list := []*model.AllocService{nil}
	for range 3 - d.count(3) {
		list = append(list, &model.AllocService{
			ID: d.of("1", "2"), Name: d.of("a", "b", "c"), Status: d.of("passing", "critical"), Tags: strings.Fields(d.of("", "x")),
			Route: model.ServiceRoute{Instance: d.of("", "", "0", alloc)},
		})
	}
	return reportOf(alloc, d.of("running", "running", "running", "running", "failed"), list...)
}

func TestCatalogIsANaiveRecount(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		a, d := placed(t, levelServices), draw{rt}
		a.must(&fsm.SettleAddresses{Range: "240.0.0.0/29"})
		b := a.restored()
		for i := range 30 {
			before, body := a.snap(), d.catalog()
			a.apply(body)
			b.apply(body)
			if i%10 == 5 {
				b = b.restored()
			}
			checkRegistrations(rt, before, a.snap())
			checkAddresses(rt, before, a.snap())
		}
		if a.snap().Hash() != b.snap().Hash() {
			rt.Fatal("a restored server has another state")
		}
	})
}

func checkRegistrations(t *rapid.T, before, s *state.Snapshot) {
	want, got := map[string]bool{}, map[string]bool{}
	for a := range s.Allocs(state.Range{}) {
		if a.ClientTerminal() && a.Services != nil {
			t.Fatalf("%s has ended and keeps services", a.ID)
		}
		n := s.Node(a.NodeID)
		for _, v := range a.Services {
			if !v.Deleted && a.DesiredStatus == "run" && a.ClientStatus != "unknown" && n != nil && n.Status != "down" && n.Status != "disconnected" {
				want[fmt.Sprint(a.ID, n.Datacenter, v.Name, v.ID, v.Status, v.Tags, v.Route)] = true
			}
		}
	}
	for r := range s.AllRegistrations() {
		got[fmt.Sprint(r.AllocID, r.Datacenter, r.ServiceName, r.ID, r.Status, r.Tags, r.Route)] = true
		if old := before.Registration(r.Namespace, r.ServiceName, r.ID); old != nil && old != r {
			same := *r
			same.ModifyIndex = old.ModifyIndex
			if reflect.DeepEqual(&same, old) {
				t.Fatalf("%s was rewritten unchanged", r.ID)
			}
		}
	}
	if !maps.Equal(got, want) {
		t.Fatalf("registered %v, want %v", got, want)
	}
}

// checkAddresses: addresses are unique and within the range, and a named service keeps its own.
func checkAddresses(t *rapid.T, before, s *state.Snapshot) {
	seen, p := map[string]bool{}, s.ServiceNetwork().Prefix()
	for a := range s.AllServiceAddresses() {
		if ip := netip.MustParseAddr(a.Address); seen[a.Address] || !p.Contains(ip.Prev()) || !p.Contains(ip.Next()) {
			t.Fatalf("%s is given twice, or not within %s", a.Address, p)
		}
		seen[a.Address] = true
	}
	named := func(s *state.Snapshot, name string) bool {
		return len(slices.Collect(s.Registrations("default", name))) > 0 ||
			slices.ContainsFunc(slices.Collect(s.Jobs(state.Range{})), func(j *model.Job) bool { return slices.Contains(j.ServiceNames(), name) })
	}
	for old := range before.AllServiceAddresses() {
		if old.AllocID != "" || !named(before, old.Name) || !named(s, old.Name) {
			continue
		}
		now := s.ServiceAddress(old.Namespace, old.Name, old.Instance)
		if now == nil || now.UnusedSince != 0 || now.Address != old.Address && p == before.ServiceNetwork().Prefix() {
			t.Fatalf("%+v became %+v", old, now)
		}
	}
}

func TestLifeOfAddresses(t *testing.T) {
	m := placed(t, levelServices)
	expect := func(want string, bodies ...fsm.Body) {
		t.Helper()
		m.must(bodies...)
		m = m.restored()
		var got []string
		for a := range m.snap().AllServiceAddresses() {
			got = append(got, a.Name+a.Instance+strings.TrimPrefix(a.Address, "240.0.0"))
		}
		if strings.Join(got, " ") != want {
			t.Fatalf("addresses %v, want %s", got, want)
		}
	}
	refused := func(want string, body fsm.Body) {
		t.Helper()
		if err := m.apply(body)[0].Err; err == nil || !strings.Contains(err.Error(), want) {
			t.Fatalf("got %v, want %q", err, want)
		}
	}
	instance := func(id string) *model.AllocService {
		return &model.AllocService{Name: "a", Route: model.ServiceRoute{Instance: id}}
	}
	purge := func(id string) fsm.Body { return &fsm.DeregisterJob{Namespace: "default", ID: id, Purge: true} }
	settle := &fsm.SettleAddresses{}

	expect("a.1", &fsm.SettleAddresses{Range: "240.0.0.0/29"})
	expect("a.1 a0.2 aH.3", reportOf("alloc1", "running", instance("0")), reportOf("alloc2", "running", instance("H")))
	expect("a.1 a0.2", reportOf("alloc1", "complete"), reportOf("alloc2", "complete"), settle)
	expect("a.1 a0.2 b.4", serviceJob("b", "${JOB}", "${node.class}"))
	expect("a.1 a0.2 b.4", purge("b"), purge("job1"), settle, serviceJob("job1", "a"))
	m.index += uint64(model.ServiceAddressRetention / time.Second)
	expect("a.1 a0.2", settle)
	expect("a.1 a0.2 c.5 d.6 e.3 f.4", serviceJob("c", "c", "d", "e"), serviceJob("f", "f"))
	refused(`service "g" gets no virtual address: the range 240.0.0.0/29 is used up`, serviceJob("g", "g"))
	expect("a.1 a0.2 c.5 d.6 e.3 g.4", purge("f"), serviceJob("g", "g"))
	expect("a.1 a0.2 c.5 d.6 e.3 g.4 h.7", &fsm.SettleAddresses{Range: "240.0.0.0/28"}, serviceJob("h", "h"))
	refused("leaves out", &fsm.SettleAddresses{Range: "240.0.0.16/28"})
	refused("too small", &fsm.SettleAddresses{Range: "240.0.0.16/30", Renumber: true})
	expect("a.17 a0.18 g.19 h.20", purge("c"), &fsm.SettleAddresses{Range: "240.0.0.16/28", Renumber: true})
}

func TestNodePortHasOneService(t *testing.T) {
	m := placed(t, levelServices)
	for _, c := range []struct {
		job, services string
		stop          bool
		want          string
	}{
		{"a", "web api", false, `"web" and "api" both`},
		{"a", "old", false, "<nil>"},
		{"a", "web", false, "<nil>"},
		{"b", "web", false, "<nil>"},
		{"b", "api", false, `belongs to service "web" of job "a"`},
		{"a", "web", true, "<nil>"},
		{"b", "api", false, "<nil>"},
		{"a", "web", false, `belongs to service "api" of job "b"`},
	} {
		r := serviceJob(c.job, strings.Fields(c.services)...)
		r.Job.Stop = c.stop
		for _, s := range r.Job.TaskGroups[0].Services {
			s.NodePort = 30080
		}
		if got := fmt.Sprint(m.apply(r)[0].Err); !strings.Contains(got, c.want) {
			t.Errorf("%v: %s", c, got)
		}
	}
}

func TestNodePortIsNoStaticPort(t *testing.T) {
	m := placed(t, levelServices)
	for _, c := range []struct {
		job          string
		node, static int
		stop         bool
		want         string
	}{
		{"a", 80, 80, false, "also a static port"},
		{"a", 0, 80, false, "<nil>"},
		{"a", 80, 81, false, "<nil>"},
		{"b", 0, 80, false, `static port 80 is the node port of service "a"`},
		{"b", 81, 82, false, `node port 81 is a static port of job "a"`},
		{"a", 80, 81, true, "<nil>"},
		{"b", 81, 80, false, "<nil>"},
	} {
		r := serviceJob(c.job, c.job)
		g := r.Job.TaskGroups[0]
		r.Job.Stop, g.Services[0].NodePort = c.stop, c.node
		g.Networks = []*model.NetworkResource{{ReservedPorts: []model.Port{{Label: "p", Value: c.static}}}}
		if got := fmt.Sprint(m.apply(r)[0].Err); !strings.Contains(got, c.want) {
			t.Errorf("%v: %s", c, got)
		}
	}
	if got := fmt.Sprint(m.snap().NodePorts(), m.restored().snap().NodePorts()); got != "map[81:true] map[81:true]" {
		t.Errorf("node ports: %s", got)
	}
	back := &fsm.RevertJob{Namespace: model.DefaultNamespace, ID: "a", Version: 1}
	if got := fmt.Sprint(m.apply(back)[0].Err); !strings.Contains(got, "is the node port") {
		t.Errorf("revert: %s", got)
	}
}
