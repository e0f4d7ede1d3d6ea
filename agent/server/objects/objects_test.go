package objects

import (
	"bytes"
	"context"
	"reflect"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/tenancy"
)

type request = msg.ObjectsWriteRequest

func TestOneEntryHasAllParts(t *testing.T) {
	w, r := newWorld(t), shop()
	r.Put[0].LastApplied = "hunter2"
	before := w.index()
	out := w.write(r)
	snap := w.Store.Snapshot()
	for part, index := range map[string]uint64{
		"log": snap.Index(), "answer": out.Index, "job": snap.Job("default", "web").ModifyIndex, "object": w.object("Service", "a").ModifyIndex,
		"variable": snap.Variable("default", "secrets/db").ModifyIndex, "policy": snap.NetworkPolicy("default", "p").ModifyIndex,
		"job's answer": out.Jobs[0].JobModifyIndex, "evaluation": snap.Eval(out.Jobs[0].EvalID).CreateIndex, "basis": out.Bases[0].Index,
	} {
		if index != before+1 {
			t.Errorf("the %s is at %d, want %d", part, index, before+1)
		}
	}
	if entries := w.Entries(); bytes.Contains(entries[len(entries)-1].Commands[0].Body, []byte("hunter2")) {
		t.Error("the log has the Secret's value")
	}
	w.expectListed(w.ctx, "Secret/db", "Deployment/web", "Service/b", "Service/a")
}

func TestAFaultInAnyPartWritesNothing(t *testing.T) {
	w := newWorld(t)
	manifest := func(text string) func(*request) { return func(r *request) { r.Put[3].Object.Manifest = []byte(text) } }
	for want, spoil := range map[string]func(*request){
		`job "web"`: func(r *request) { r.Jobs[0].Job.Priority = -1 },
		`job "later"`: func(r *request) {
			r.Later = []msg.JobRegisterRequest{{Job: &model.Job{ID: "later", Namespace: "default"}}}
		},
		"name":                 func(r *request) { r.Policies[0].Name = "" },
		"is reserved":          func(r *request) { r.Variables[0].Path = kube.Records + "Secret/db" },
		`namespace "none"`:     func(r *request) { r.Put[3].Object.Key.Namespace = "none" },
		"not found":            func(r *request) { r.Purge = []msg.JobDeregisterRequest{{JobID: "none", Purge: true}} },
		"not the JSON":         manifest(`[]`),
		"another kind or name": manifest(`{"kind":"Service","metadata":{"name":"x"}}`),
		"metadata.finalizers":  manifest(`{"kind":"Service","metadata":{"name":"a","finalizers":["f"]}}`),
		"the limit is":         manifest(strings.Repeat(" ", kube.MaxObjectBytes+1)),
	} {
		r, before := shop(), w.index()
		spoil(r)
		if _, err := w.Write(w.ctx, r); err == nil || !strings.Contains(err.Error(), want) || w.index() != before {
			t.Errorf("want %q and no entry, got %v and %d", want, err, w.index()-before)
		}
	}
	r, before := shop(), w.index()
	r.DryRun = true
	if w.write(r).Stale || w.index() != before {
		t.Error("a dry run is stale, or writes")
	}
}

func TestChangesInBetweenMakeAWriteStale(t *testing.T) {
	for name, change := range map[string]func(*world){
		"object": func(w *world) { w.Must(&fsm.WriteObjects{Put: []kube.Object{put("Service", "other", "").Object}}) },
		"job":    func(w *world) { must(t)(msg.JobRegister.Call(w.ctx, w.call, new(job("web")))) },
		"variable": func(w *world) {
			must(t)(msg.VariablePut.Call(w.ctx, w.call, &msg.VariableRequest{Path: "secrets/db", Items: map[string]string{"k": "v"}}))
		},
	} {
		for _, afterRehearsal := range []bool{false, true} {
			w := newWorld(t)
			if afterRehearsal {
				w.between = func() { change(w) }
			} else {
				change(w)
			}
			if !w.write(shop()).Stale || w.object("Service", "a") != nil || w.Store.Snapshot().NetworkPolicy("default", "p") != nil {
				t.Errorf("%s, after the rehearsal %v: it is not stale, or a part was written", name, afterRehearsal)
			}
		}
	}
}

func TestARepeatedRequestGetsItsFirstAnswer(t *testing.T) {
	w, r := newWorld(t), shop()
	r.RequestID = "once"
	first, again := w.write(r), w.write(r)
	first.Jobs[0].Warnings = ""
	if again.Stale || again.Index != first.Index || !reflect.DeepEqual(again.Jobs, first.Jobs) || w.object("Service", "a").ModifyIndex != first.Index {
		t.Errorf("first %+v, then %+v", first, again)
	}
	other := job("other")
	other.RequestID, r.RequestID = "taken", "taken"
	must(t)(msg.JobRegister.Call(w.ctx, w.call, &other))
	if _, err := w.Write(w.ctx, r); model.CodeOf(err) != model.CodeConflict {
		t.Errorf("with the ID of another command: %v", err)
	}
}

func TestEachPartNeedsItsPermission(t *testing.T) {
	w := newWorld(t)
	written, s := w.write(shop()).Index, shop()
	s.Variables[0].CAS = nil
	reader := w.as([]acl.Capability{acl.ReadJob}, acl.Read, acl.List)
	jobs, variables := w.as([]acl.Capability{acl.ReadJob, acl.SubmitJob}), w.as(nil, acl.Write, acl.Destroy)
	elsewhere := put("Service", "a", "")
	elsewhere.Object.Key.Namespace = "other"
	for name, c := range map[string]struct {
		request
		allowed context.Context
	}{
		"object":            {request{Put: s.Put[2:]}, jobs},
		"Secret":            {request{Put: s.Put[:1]}, variables},
		"deletion":          {request{Delete: []kube.Ref{{Key: keyOf("Service", "a"), ModifyIndex: written}}}, jobs},
		"Secret's deletion": {request{Delete: []kube.Ref{{Key: keyOf("Secret", "db"), ModifyIndex: written}}}, variables},
		"variable":          {request{Variables: s.Variables}, variables},
		"job":               {request{Jobs: []msg.JobRegisterRequest{job("new")}}, jobs},
		"purge":             {request{Purge: []msg.JobDeregisterRequest{{JobID: "web", Purge: true}}}, jobs},
		"policy":            {request{Policies: s.Policies}, jobs},
		"policy's deletion": {request{DeletePolicies: []msg.NameRequest{{Name: "p"}}}, jobs},
		"later job":         {request{Put: s.Put[:1], Later: []msg.JobRegisterRequest{job("new")}}, nil},
		"namespace":         {request{Namespaces: []*tenancy.Namespace{{Name: "new"}}}, nil},
		"other basis":       {request{Put: s.Put[2:], Bases: []kube.Basis{{Namespace: "other"}}}, nil},
		"stale job":         {request{Jobs: s.Jobs}, jobs},
		"other namespace":   {request{Put: []msg.ObjectPut{elsewhere}}, nil},
	} {
		c.DryRun = true
		for i, ctx := range []context.Context{reader, jobs, variables} {
			if _, err := w.Write(ctx, &c.request); ctx == c.allowed && err != nil || ctx != c.allowed && model.CodeOf(err) != model.CodeDenied {
				t.Errorf("%s, token %d: %v", name, i, err)
			}
		}
	}
	w.expectListed(jobs, "Deployment/web", "Service/b", "Service/a")
	w.expectListed(reader, "Secret/db", "Deployment/web", "Service/b", "Service/a")
	w.expectListed(variables)
}

func TestOverwritingKeepsWhatKubectlHasSet(t *testing.T) {
	w, first := newWorld(t), put("Deployment", "web", "web")
	first.Overwrite, first.LastApplied = false, "{}"
	o := &first.Object
	o.Managers, o.Owners, o.Finalizers, o.Waiting = []byte("[]"), []kube.Owner{{Kind: "Site"}}, []string{"f"}, "a Secret"
	w.write(&request{Put: []msg.ObjectPut{first}})
	want := *w.object("Deployment", "web")
	overwrite := &request{Put: []msg.ObjectPut{put("Deployment", "web", "web")}}
	want.Waiting, want.ModifyIndex = "", w.write(overwrite).Index
	w.write(overwrite)
	if got := w.object("Deployment", "web"); !reflect.DeepEqual(*got, want) || w.index() != want.ModifyIndex {
		t.Errorf("got %+v at %d, want %+v", got, w.index(), want)
	}
}

func TestObjectsGoWithTheirJobsAndVariables(t *testing.T) {
	w := newWorld(t)
	w.write(shop())
	uid := w.object("Secret", "db").UID
	w.write(&request{Put: []msg.ObjectPut{{Object: *w.object("Secret", "db")}}, Variables: []msg.VariableRequest{{Path: "secrets/db"}}})
	if o := w.object("Secret", "db"); o == nil || o.UID != uid || w.Store.Snapshot().Variable("default", "secrets/db") != nil {
		t.Errorf("an emptied Secret is %+v, or keeps its variable", o)
	}
	w.write(&request{Variables: shop().Variables})
	must(t)(msg.VariableDelete.Call(w.ctx, w.call, &msg.VariableRequest{Path: "secrets/db"}))
	must(t)(msg.JobDeregister.Call(w.ctx, w.call, &msg.JobDeregisterRequest{JobID: "web", Purge: true}))
	w.expectListed(w.ctx, "Service/b", "Service/a")
}
