package fsm_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/feature"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/mesh"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/tenancy"
)

const dbPod = `{"metadata":{"labels":{"app":"db"}},"spec":{"containers":[{"ports":[{"name":"sql","containerPort":"5432"}]}]}}`

// write replaces an object, which is named as NAMESPACE/KIND/NAME.
func (m *machine) write(name, manifest string) *fsm.WriteObjects {
	parts := strings.Split(name, "/")
	o := object(parts[0], parts[1], parts[2], "")
	o.Manifest = []byte(manifest)
	if old := m.snap().Object(o.Key); old != nil {
		o.ModifyIndex, o.Job = old.ModifyIndex, old.Job
	}
	return &fsm.WriteObjects{Put: []kube.Object{o}}
}

// withPod is a machine whose workload db has the allocation a at 10.208.0.2. service is its job's only block.
func withPod(t *testing.T, level feature.Level, kind string, service *model.Service) *machine {
	m := newMachine(t)
	m.must(&fsm.FeatureLevel{Level: level}, setMesh(mesh.On, mesh.DefaultRange), &fsm.UpsertNamespace{Namespace: &tenancy.Namespace{Name: "other"}},
		&fsm.RegisterNode{Node: &model.Node{ID: "n", SecretID: "s", Status: model.NodeStatusReady}})
	manifest, job := dbPod, testJob("db", 1)
	if kind != "Pod" {
		manifest = `{"spec":{"template":` + dbPod + `}}`
	}
	job.Meta, job.TaskGroups[0].Services = map[string]string{"app": "db"}, []*model.Service{service}
	w := m.write("default/"+kind+"/db", manifest)
	w.Put[0].Job, w.Steps = "db", stepsOf(&fsm.RegisterJob{Job: job})
	m.must(w)
	g := &model.PlanGroup{TaskGroup: "web", Placements: []*model.Placement{{ID: "a", NodeID: "n"}}}
	m.must(&fsm.ApplyPlan{Plan: &model.Plan{EvalID: "e", Namespace: "default", JobID: "db", Groups: []*model.PlanGroup{g}}})
	report := reportOf("a", model.ClientRunning, &model.AllocService{ID: "1", Name: service.Name})
	report.Updates[0].NetworkStatus = &model.AllocNetworkStatus{Address: "10.208.0.2"}
	m.must(report)
	return m
}

func withLatePod(t *testing.T, kind string) *machine {
	return withPod(t, levelOperators, kind, &model.Service{Name: model.PodChecks})
}

// expectBound compares the pod's Services and the catalogue's names, also after a snapshot.
func expectBound(t *testing.T, m *machine, bound, listed string) {
	t.Helper()
	for _, snap := range []*state.Snapshot{m.snap(), m.restored().snap()} {
		var ports, names []string
		for _, s := range snap.Alloc("a").Pod.Services {
			ports = append(ports, fmt.Sprintf("%s:%d>%d", s.Name, s.Port, s.Target))
		}
		for r := range snap.AllRegistrations() {
			names = append(names, r.ServiceName+r.Address)
		}
		if strings.Join(ports, " ") != bound || strings.Join(names, " ") != listed {
			t.Fatalf("got %q bound and %q listed, want %q and %q", ports, names, bound, listed)
		}
	}
}

func (m *machine) relabel(labels map[string]string) *fsm.WriteObjects {
	return &fsm.WriteObjects{Pods: []kube.PodEdit{{Namespace: "default", AllocID: "a", Labels: labels, EditIndex: m.snap().Alloc("a").Pod.EditIndex}}}
}

func TestServicesFollowLabels(t *testing.T) {
	m := withLatePod(t, "StatefulSet")
	m.must(m.write("default/Service/rw", `{"spec":{"selector":{"role":"primary"},"ports":[{"port":80,"targetPort":"sql"},{"port":81,"targetPort":"no"}]}}`))
	m.must(m.write("other/Service/spy", `{"spec":{"selector":{"app":"db"},"ports":[{"port":80}]}}`))
	expectBound(t, m, "db:5432>5432", "")
	m.must(m.write("default/Service/one", `{"spec":{"selector":{"statefulset.kubernetes.io/pod-name":"db-0"},"clusterIP":"None"}}`))
	expectBound(t, m, "one:5432>5432", "")

	late, foreign := m.relabel(nil), m.relabel(nil)
	foreign.Pods[0].Namespace = "other"
	if !foreign.Stale(m.snap()) {
		t.Error("an edit in another namespace reaches the pod")
	}
	m.must(m.relabel(map[string]string{"role": "primary"}))
	if !late.Stale(m.snap()) {
		t.Error("an edit overwrites one that it has not seen")
	}
	m.must(reportOf("a", model.ClientRunning, &model.AllocService{ID: "2", Name: "rw", Bound: true}))
	expectBound(t, m, "rw:80>5432", "rw")
	a := m.snap().Alloc("a")
	i := policy.InstanceOf(a, a.Job, func(string) bool { return true })
	if got, want := fmt.Sprint(i.Labels, i.Services), "map[role:primary] [rw]"; got != want {
		t.Errorf("policies see %s, want %s", got, want)
	}
	m.must(m.relabel(nil)) // its node says nothing, as in a failover
	expectBound(t, m, "db:5432>5432", "")
	if fsm.AddressesDue(m.snap(), 0) || m.snap().ServiceAddress("default", "rw", "") == nil {
		t.Error("a Service without pods does not keep its address")
	}
}

func TestUpgradeBindsRunningPods(t *testing.T) {
	m := withPod(t, levelOperators-1, "Job", &model.Service{Name: "old", PortLabel: "80", NodePort: 31000})
	m.must(m.write("default/Service/old", `{"spec":{"type":"NodePort","selector":{"app":"db"},"ports":[{"port":"80"}]}}`))
	m.must(m.write("default/Service/ssh", `{"spec":{"type":"LoadBalancer","selector":{"job-name":"db"},"ports":[{"port":22}]}}`))
	if m.snap().Alloc("a").Pod != nil || m.snap().Count(state.TableKubeServices) > 0 {
		t.Fatal("something is bound that older servers do not know")
	}
	m.must(&fsm.FeatureLevel{Level: levelOperators})
	expectBound(t, m, "ssh:22>22", "old")
	if got := m.snap().KubeService("default", "old").NodePorts(); !slices.Equal(got, []int{31000}) || m.snap().NodePorts()[22] {
		t.Errorf("got the node ports %v of %v, want 31000, and 22 for nobody", got, m.snap().NodePorts())
	}
	m.must(m.relabel(nil))
	expectBound(t, m, "", "")

	// The Service is renamed, and keeps its node port.
	old, job := m.snap().Object(object("default", "Service", "old", "").Key), m.snap().Job("default", "db").Copy()
	job.TaskGroups[0].Services[0].Name = "new"
	w := m.write("default/Service/new", `{"spec":{"type":"NodePort","selector":{"app":"db"},"ports":[{"port":80,"nodePort":31000}]}}`)
	w.Delete, w.Steps = []kube.Ref{{Key: old.Key, ModifyIndex: old.ModifyIndex}}, stepsOf(&fsm.RegisterJob{Job: job})
	m.must(w)
}

func TestEndpointsLeadOnlyToOwnPods(t *testing.T) {
	const (
		service   = `{"spec":{"ports":[{"port":80}]}}`
		endpoints = `{"subsets":[{"addresses":[{"ip":"10.208.0.2"},{"ip":"10.208.9.9"},{"ip":"192.0.2.1"}],"ports":[{"port":5432}]}]}`
	)
	m := withLatePod(t, "Pod")
	m.must(m.write("other/Service/spy", service), m.write("other/Endpoints/spy", endpoints))
	expectBound(t, m, "db:5432>5432", "spy192.0.2.1")
	m.must(m.write("default/Endpoints/own", endpoints), m.write("default/Service/own", service), m.write("other/Endpoints/spy", "{}"))
	expectBound(t, m, "own:80>5432", "own192.0.2.1")
	m.must(m.write("default/Service/own", `{"spec":{"type":"ExternalName","externalName":"example.com"}}`))
	expectBound(t, m, "db:5432>5432", "ownexample.com")
}

func TestDeletedPodWaitsForItsProcesses(t *testing.T) {
	for want, ending := range map[string]kube.Ending{
		"true false":  {Grace: time.Second},
		"false false": {},
		"true true":   {Grace: time.Second, Finalizers: []string{"example.com/f"}},
	} {
		m := withLatePod(t, "Pod")
		row := m.snap().ObjectOfJob("default", "db")
		m.must(&fsm.WriteObjects{
			Delete: []kube.Ref{{Key: row.Key, ModifyIndex: row.ModifyIndex, Ending: &ending}},
			Steps:  stepsOf(&fsm.DeregisterJob{Namespace: "default", ID: "db", Purge: true}),
		})
		running := m.snap().Object(row.Key) != nil
		m = m.restored()
		m.must(reportOf("a", model.ClientComplete))
		if got := fmt.Sprint(running, m.snap().Object(row.Key) != nil); got != want || m.snap().Count(state.TableTrash) != 1 {
			t.Errorf("%+v: it exists before and after its end: got %s, want %s; the trash has %d", ending, got, want, m.snap().Count(state.TableTrash))
		}
	}
}

func TestLoadBalancerYieldsToItsOwnTeam(t *testing.T) {
	m := withLatePod(t, "Pod")
	m.must(m.write("default/Service/lb", `{"spec":{"type":"LoadBalancer","ports":[{"port":8080}]}}`))
	for _, namespace := range []string{"other", "default"} {
		job := testJob("proxy", 1)
		job.Namespace, job.TaskGroups[0].Networks = namespace, []*model.NetworkResource{{ReservedPorts: []model.Port{{Label: "p", Value: 8080}}}}
		err := m.apply(&fsm.RegisterJob{Job: job})[0].Err
		if kept, want := m.snap().NodePorts()[8080], namespace == "other"; kept != want || (err != nil) != want {
			t.Errorf("%s: got %v and the port kept %t, want it kept %t", namespace, err, kept, want)
		}
	}
}

func TestServicePortsKeepTheirProtocols(t *testing.T) {
	const ports = `{"spec":{"selector":{"app":"db"},"ports":[{"port":80},{"port":53,"protocol":"UDP"},{"port":54},{"port":54,"protocol":"UDP"}]}}`
	for level, want := range map[feature.Level]string{levelPostgres - 1: "80 53 54", levelPostgres: "80/tcp 53/udp 54/tcp/udp"} {
		m := withPod(t, level, "Pod", &model.Service{Name: model.PodChecks})
		m.must(m.write("default/Service/db", ports))
		var got []string
		for _, s := range m.restored().snap().Alloc("a").Pod.Services {
			text := fmt.Sprint(s.Port)
			for _, tag := range s.Tags {
				if protocol, is := strings.CutPrefix(tag, kube.TagProtocol); is {
					text += "/" + protocol
				}
			}
			got = append(got, text)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("at level %d: %q, want %q", level, got, want)
		}
	}
}
