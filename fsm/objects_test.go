package fsm_test

import (
	"reflect"
	"slices"
	"testing"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/mesh"
)

func object(namespace, kind, name, job string) kube.Object {
	key, _ := kube.KeyOf(namespace, kind, name)
	return kube.Object{Key: key, UID: kind + name, Manifest: []byte("{}"), Job: job}
}

func stepsOf(bodies ...fsm.Body) (list []fsm.Step) {
	for _, b := range bodies {
		c, err := fsm.NewCommand(b)
		if err != nil {
			panic(err)
		}
		list = append(list, fsm.Step{Kind: uint16(c.Kind), Body: c.Body})
	}
	return list
}

func (d draw) objects() fsm.Body {
	ns, job := d.namespace(), d.job()
	o := object(ns, d.of("Deployment", "Job", "Secret"), d.of("a", "b"), d.of("", job))
	o.Memo = map[string]string{"a": "1", "b": "2", "c": d.of("3", "4")}
	if d.count(2) == 0 {
		o = object(ns, d.of("Service", "Endpoints"), o.Key.Name, "")
		o.Manifest = []byte(`{"spec":{"type":"` + d.of("ClusterIP", "NodePort", "LoadBalancer") + `","ports":[{"port":8080}]}}`)
	}
	o.ModifyIndex = uint64(d.count(1) * (10 + d.count(30)))
	write := &fsm.WriteObjects{Steps: stepsOf(&fsm.RegisterJob{Job: d.spec(ns)}, d.guarding())[:d.count(2)], Put: []kube.Object{o}}
	if d.count(3) == 0 {
		write.Put, write.Delete = nil, []kube.Ref{{Key: o.Key, ModifyIndex: o.ModifyIndex}}
	}
	return write
}

func objectMachine(t *testing.T) *machine {
	m := newMachine(t)
	m.must(&fsm.FeatureLevel{Level: levelObjects}, setMesh(mesh.On, mesh.DefaultRange))
	return m
}

func webWrite() *fsm.WriteObjects {
	return &fsm.WriteObjects{
		Put:   []kube.Object{object("default", "Deployment", "web", "web"), object("default", "NetworkPolicy", "p", "")},
		Steps: stepsOf(&fsm.RegisterJob{Job: testJob("web", 1)}, putPolicy("default", "p", "web")),
	}
}

func TestObjectsAreWrittenWholeOrNotAtAll(t *testing.T) {
	m := objectMachine(t)
	m.must(&fsm.WriteObjects{Put: []kube.Object{object("default", "Service", "old", "")}})
	old := m.snap().Object(object("default", "Service", "old", "").Key)
	for name, c := range map[string]struct {
		spoil func(*fsm.WriteObjects)
		stale bool
	}{
		"a step fails":        {spoil: func(w *fsm.WriteObjects) { w.Steps = append(w.Steps, stepsOf(putPolicy("none", "p", "web"))...) }},
		"a step is forbidden": {spoil: func(w *fsm.WriteObjects) { w.Steps = append(w.Steps, stepsOf(&fsm.RegisterNode{Node: testNode(1)})...) }},
		"no namespace":        {spoil: func(w *fsm.WriteObjects) { w.Put = append(w.Put, object("none", "Service", "s", "")) }},
		"an old basis":        {func(w *fsm.WriteObjects) { w.Bases = []kube.Basis{{Namespace: "default"}} }, true},
		"an object exists":    {func(w *fsm.WriteObjects) { w.Put = append(w.Put, object("default", "Service", "old", "")) }, true},
		"an object is gone":   {func(w *fsm.WriteObjects) { w.Put[0].ModifyIndex = old.ModifyIndex }, true},
		"an old deletion":     {func(w *fsm.WriteObjects) { w.Delete = []kube.Ref{{Key: old.Key, ModifyIndex: old.ModifyIndex - 1}} }, true},
	} {
		write := webWrite()
		c.spoil(write)
		out := m.apply(write)[0]
		result, _ := out.Value.(*fsm.ObjectsResult)
		if (out.Err == nil) != c.stale || c.stale && !result.Stale {
			t.Errorf("%s: %+v", name, out)
		}
		if s := m.snap(); s.Job("default", "web") != nil || s.NetworkPolicy("default", "p") != nil || s.ObjectBasis("default").Count != 1 {
			t.Fatalf("%s: a part was written", name)
		}
	}
	write := webWrite()
	write.Bases, write.Delete = []kube.Basis{m.snap().ObjectBasis("default")}, []kube.Ref{{Key: old.Key, ModifyIndex: old.ModifyIndex}}
	result := m.must(write).(*fsm.ObjectsResult)
	s := m.snap()
	if o := s.ObjectOfJob("default", "web"); o == nil || o.CreateIndex != m.index ||
		s.Job("default", "web").ModifyIndex != m.index || s.Object(old.Key) != nil {
		t.Errorf("the object is %+v after entry %d", o, m.index)
	}
	if len(result.Jobs) != 1 || result.Jobs[0].JobModifyIndex != m.index {
		t.Errorf("the result is %+v", result)
	}
}

func TestObjectsGoWithWhatTheyStandFor(t *testing.T) {
	m := objectMachine(t)
	m.must(webWrite())
	expect := func(want []string, bodies ...fsm.Body) {
		t.Helper()
		m.must(bodies...)
		var got []string
		for o := range m.snap().ObjectsIn("default") {
			got = append(got, o.Key.Kind)
		}
		if !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	expect([]string{"Deployment"}, &fsm.DeleteNetworkPolicy{Namespace: "default", Name: "p"})
	expect([]string{"Deployment"}, &fsm.DeregisterJob{Namespace: "default", ID: "web"})
	expect([]string{"StatefulSet"}, &fsm.WriteObjects{Put: []kube.Object{object("default", "StatefulSet", "web", "web")}})
	expect(nil, &fsm.DeregisterJob{Namespace: "default", ID: "web", Purge: true})
}

func TestNamespaceWithObjectsStays(t *testing.T) {
	m := objectMachine(t)
	inside, own := object("a", "Service", "s", ""), kube.Object{Key: kube.Key{Kind: "Namespace", Name: "a"}}
	m.must(&fsm.WriteObjects{Steps: stepsOf(closeNamespace("a", false)), Put: []kube.Object{own, inside}})
	written := m.index
	if err := m.apply(&fsm.DeleteNamespace{Name: "a"})[0].Err; model.CodeOf(err) != model.CodeConflict {
		t.Fatalf("got %v", err)
	}
	m.must(&fsm.WriteObjects{Delete: []kube.Ref{{Key: inside.Key, ModifyIndex: written}}}, &fsm.DeleteNamespace{Name: "a"})
	if o := m.snap().Object(own.Key); o != nil {
		t.Errorf("the namespace's object stays: %+v", o)
	}
}

func TestObjectsSurviveSnapshots(t *testing.T) {
	m, write := objectMachine(t), webWrite()
	o := &write.Put[0]
	o.Owners, o.Finalizers, o.DeleteTime = []kube.Owner{{Kind: "Site", Controller: new(true)}}, []string{"f"}, 1
	o.Revisions, o.Memo = []kube.Revision{{Number: 1, Template: []byte("{}")}}, map[string]string{"k": "v"}
	m.must(write)
	want, s := m.snap().Object(o.Key), m.restored().snap()
	if want.Revisions[0].Index != m.index || s.Hash() != m.snap().Hash() {
		t.Errorf("the revision is %+v, or the hashes differ", want.Revisions[0])
	}
	for i, got := range slices.Concat([]*kube.Object{s.ObjectOfJob("default", "web")}, slices.Collect(s.OwnedObjects()),
		slices.Collect(s.DeletedObjects()), make([]*kube.Object, 2))[:3] {
		if !reflect.DeepEqual(got, want) {
			t.Errorf("index %d has %+v", i, got)
		}
	}
}

func TestBasisFollowsConvertedObjects(t *testing.T) {
	m := objectMachine(t)
	m.must(m.write("default/Service/a", "{}"), m.write("default/Secret/b", "{}"))
	want := kube.Basis{Namespace: "default", Count: 2, Index: m.snap().Index()}
	m.must(m.write("default/Event/c", "{}"), m.write("default/Service/d", "{}"))
	m.must(&fsm.WriteObjects{Delete: []kube.Ref{{Key: object("default", "Service", "d", "").Key, ModifyIndex: m.snap().Index()}}})
	if got, restored := m.snap().ObjectBasis("default"), m.restored().snap().ObjectBasis("default"); got != want || restored != want {
		t.Errorf("got %+v, and %+v after a restore, want %+v", got, restored, want)
	}
}
