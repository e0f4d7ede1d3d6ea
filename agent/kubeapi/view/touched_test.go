package view

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/tenancy"
)

// watcher follows one resource through the tables that it declares.
type watcher struct {
	res     *kinds.Resource
	feed    *state.Subscription
	objects map[Name]kinds.Object
	changed int
}

// look compares a list with the last one, and fails unless Touched names each difference and Get agrees.
func (w *watcher) look(s *stage, before, lister *Reader) {
	changes, err := w.feed.Poll()
	s.check(err)
	after := s.reader()
	touched := Touched(w.res, before, after, changes)
	listed, err := lister.List(w.res, Query{})
	s.check(err)
	objects := map[Name]kinds.Object{}
	for _, o := range listed {
		objects[Name{o.GetNamespace(), o.GetName()}] = o
	}
	for _, some := range []map[Name]kinds.Object{w.objects, objects} {
		for name := range some {
			if reflect.DeepEqual(w.objects[name], objects[name]) {
				continue
			}
			w.changed++
			if !slices.Contains(touched, name) {
				was, _ := json.Marshal(w.objects[name])
				is, _ := json.Marshal(objects[name])
				s.t.Fatalf("entry %d has changed the %s %v, but touched only %v:\n%s\n%s", s.snap().Index(), w.res.Kind, name, touched, was, is)
			}
		}
	}
	for _, name := range touched {
		if o, err := after.Get(w.res, name); err != nil || !reflect.DeepEqual(o, objects[name]) {
			s.t.Fatalf("the %s %v is listed as %v, but Get returns %v, %v", w.res.Kind, name, objects[name], o, err)
		}
	}
	if len(touched) > 0 {
		if t := tableOf(w.res, listed, s.now); len(listed) > 0 && len(t.Rows[0].Cells) != len(t.ColumnDefinitions) {
			s.t.Fatalf("a %s has the cells %v for %v", w.res.Kind, t.Rows[0].Cells, t.ColumnDefinitions)
		}
	}
	w.objects = objects
}

func TestTouchedMissesNothing(t *testing.T) {
	tier.CI(t)
	changed := map[*kinds.Resource]int{}
	for seed := range uint64(4) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			s := newStage(t, 2)
			var watchers []*watcher
			for _, res := range kinds.Builtin() {
				if _, derived := sources()[[2]string{res.Group, res.Kind}]; derived && Tables(res) != nil {
					w := &watcher{res: res, objects: map[Name]kinds.Object{}}
					w.feed, _ = s.Store.SubscribeFrom(s.snap().Index(), Tables(res)...)
					t.Cleanup(w.feed.Close)
					listed, err := s.reader().List(res, Query{})
					s.check(err)
					for _, o := range listed {
						w.objects[Name{o.GetNamespace(), o.GetName()}] = o
					}
					watchers = append(watchers, w)
				}
			}
			before := s.reader()
			s.entered = func() {
				lister := s.reader()
				for _, w := range watchers {
					w.look(s, before, lister)
				}
				before = lister
			}
			g := &game{s, rand.New(rand.NewPCG(seed, 1))}
			g.do(&fsm.WriteObjects{Put: []kube.Object{
				{Key: kube.Key{Namespace: home, Kind: "ResourceQuota", Name: "q"}, Manifest: []byte(`{"spec":{"hard":{"pods":"9","secrets":"9"}}}`)},
				{Key: kube.Key{Group: kinds.Registration, Kind: kinds.APIServiceKind, Name: "v1.a.b"}, Manifest: []byte(`{}`)},
			}})
			for range 120 {
				pick(g, g.changeObject, g.changeObject, g.changeWorkload, g.changeWorkload, g.changeJob,
					g.changeAlloc, g.changeAlloc, g.changeCluster, s.schedule)()
			}
			g.changeRoles()
			for _, w := range watchers {
				changed[w.res] += w.changed
			}
		})
	}
	for res, n := range changed {
		if n == 0 && !t.Failed() {
			t.Errorf("no %s has ever changed", res.Kind)
		}
	}
}

// game changes a stage at random.
type game struct {
	*stage
	dice *rand.Rand
}

func pick[T any](g *game, choices ...T) (choice T) {
	if len(choices) > 0 {
		choice = choices[g.dice.IntN(len(choices))]
	}
	return choice
}

func (g *game) changeRoles() {
	const manifest = `{"metadata":{"labels":{"a":"b"}},%s}`
	put := func(namespace, kind, name, rest string) {
		key := kube.Key{Namespace: namespace, Group: kube.RBAC, Kind: kind, Name: name}
		g.do(&fsm.WriteObjects{Put: []kube.Object{{Key: key, Manifest: fmt.Appendf(nil, manifest, rest)}}})
	}
	put("", "ClusterRole", "all", `"aggregationRule":{"clusterRoleSelectors":[{"matchLabels":{"a":"b"}}]}`)
	for namespace, kind := range map[string]string{"": "ClusterRole", home: "Role"} {
		put(namespace, kind, "part", `"rules":[{"verbs":["get"]}]`)
		put(namespace, kind+"Binding", "part", `"subjects":[]`)
	}
}

func (g *game) changeWorkload() {
	image, replicas := pick(g, "a:1", "a:2", "a:3"), fmt.Sprintf(`"replicas":%d,`, g.dice.IntN(4))
	web := app("Deployment", "web", image, replicas+`"revisionHistoryLimit":1,`)
	manifest := pick(g, web, web, app("StatefulSet", "db", image, replicas), app("DaemonSet", "each", image, ""), app("ReplicaSet", "set", image, replicas),
		object("v1", "ReplicationController", "old", `{`+replicas+`"template":{"metadata":{"labels":{"app":"old"}},"spec":`+podSpec(image, "")+`}}`),
		object("v1", "Pod", pick(g, "bare", "db-0"), podSpec(image, pick(g, "", `"nodeName":"nowhere",`))),
		object("batch/v1", "Job", "sum", jobSpec(pick(g, "", `"backoffLimit":0,`))), cronJob("cron"),
	)
	if g.dice.IntN(6) == 0 {
		g.wait(manifest, "something is missing")
	} else {
		g.apply(manifest)
	}
}

func (g *game) changeObject() {
	row := pick(g, slices.Collect(g.snap().ObjectsIn(pick(g, home, home, home, "")))...)
	switch n := g.dice.IntN(10); {
	case n == 0 && row != nil:
		g.do(&fsm.WriteObjects{Delete: []kube.Ref{{Key: row.Key, ModifyIndex: row.ModifyIndex}}})
	case n == 1:
		g.putVariable(pick(g, "secrets/s", "configmaps/c"), map[string]string{"key": g.id()})
	case n == 2:
		g.store(g.row(pick(g, object("v1", "PersistentVolume", "disk", `{}`), object("v1", "Namespace", home, `{}`))))
	default:
		g.apply(pick(g,
			service("web", pick(g, "", `"type":"NodePort",`, `"type":"LoadBalancer",`)), service("db", pick(g, "", `"clusterIP":"None",`)),
			object("autoscaling/v2", "HorizontalPodAutoscaler", "scaler", autoscalerSpec), object("policy/v1", "PodDisruptionBudget", "budget", budgetSpec),
			object("v1", claimKind, "data", pick(g, claimSpec, `{"volumeName":"disk"}`)), object(gatewayVersion, "Gateway", "door", gatewaySpec),
			object(gatewayVersion, "HTTPRoute", "route", routeSpec), object("networking.k8s.io/v1", "Ingress", "in", ingressSpec),
			`{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"c"}}`,
		))
	}
}

func (g *game) changeJob() {
	job := pick(g, slices.Collect(g.snap().Jobs(state.Range{}))...)
	switch n := g.dice.IntN(9); {
	case job == nil || n == 0:
		g.do(g.register(pick(g, shopFile, agentFile)))
	case n == 1:
		g.purge(job.ID)
	case n == 2:
		g.do(&fsm.DeregisterJob{Namespace: home, ID: job.ID, Eval: g.eval(job, model.TriggerJobDeregister)})
	case n == 3:
		g.scale(pick(g, job.ID, "web"), g.dice.IntN(4))
	case n <= 5:
		g.launch("cron")
	case n == 6:
		if d := seq.Find(g.snap().DeploymentsByJob(home, job.ID), (*model.Deployment).Active); d != nil {
			_ = g.try(&fsm.DeploymentStatus{ID: d.ID, Status: pick(g, model.DeploymentFailed, model.DeploymentSuccessful)})
		}
	default:
		g.step(job.ID)
	}
}

func (g *game) changeAlloc() {
	a := pick(g, slices.Collect(g.snap().Allocs(state.Range{}))...)
	switch {
	case a == nil:
		g.schedule()
	case g.dice.IntN(6) == 0:
		g.stop(a)
	case a.ClientTerminal():
		g.do(&fsm.Collect{Allocs: []string{a.ID}, Evals: []string{a.EvalID}})
	default:
		g.report(a, pick(g, judged(true), judged(true), judged(false), checks(model.CheckCritical), ended(0), ended(1), killed))
	}
}

func (g *game) changeCluster() {
	node := pick(g, slices.Collect(g.snap().Nodes(state.Range{}))...)
	name, address := pick(g, "n0", "n1", "n2"), fmt.Sprint("10.0.0.", g.dice.IntN(5))
	switch n := g.dice.IntN(7); {
	case node == nil || n == 0:
		g.addNode(g.id(), name, address)
	case n == 1:
		g.addNode(node.ID, pick(g, name, node.Name), address)
	case n == 2:
		_ = g.try(&fsm.NodeStatus{Updates: []fsm.NodeStatusUpdate{{NodeID: node.ID, Status: pick(g, model.NodeStatusDown, model.NodeStatusReady)}}})
	case n == 3:
		g.do(&fsm.DeregisterNodes{NodeIDs: []string{node.ID}})
	case n == 4:
		g.do(&fsm.UpsertNamespace{Namespace: &tenancy.Namespace{Name: pick(g, home, "other"), Meta: map[string]string{"node": name}}})
	case n == 5:
		_ = g.try(&fsm.DeleteNamespace{Name: "other"})
	default:
		_ = g.try(&fsm.PutVolume{Volume: model.HostVolume{ID: g.id(), Namespace: home, Name: pick(g, "data-db[0]", "data"), NodeID: node.ID}})
	}
}
