package objects

import (
	"context"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/feature"
	"github.com/steppe-project/steppe/model/kube"
)

type items = map[string]string

// released returns the records that version 0.1 writes, in its order.
func released() []*msg.VariableRequest {
	const meta = `"metadata":{"annotations":null,"labels":null,"name":"NAME","namespace":""}`
	const pods = `"spec":{"replicas":"2","template":{"spec":{"containers":[{"image":"nginx","name":"c"}]}}}`
	record := func(kind, name, rest string, more items) *msg.VariableRequest {
		more["manifest"] = strings.ReplaceAll(`{"kind":"`+kind+`",`+rest+"}", "NAME", name)
		return &msg.VariableRequest{Path: kube.Records + kind + "/" + name, Items: more}
	}
	return []*msg.VariableRequest{
		record("Secret", "db", `"data":{"password":""},"metadata":{"name":"NAME"}`, items{}),
		record("Deployment", "web", meta+","+pods, items{"job": "web", "image_ports": `{"nginx":[80]}`}),
		record("Service", "b", meta+`,"spec":{"ports":[{"port":"80"}]}`, items{}),
		record("Service", "a", meta+`,"spec":{"ports":[{"port":"80"}]}`, items{}),
		record("Deployment", "purged", meta+","+pods, items{"job": "purged"}),
	}
}

// records reads the records as an older command line does.
func (w *world) records(ctx context.Context) map[string]items {
	w.t.Helper()
	list, err := msg.VariableList.Call(ctx, w.call, &msg.IDQuery{QueryOptions: msg.QueryOptions{Prefix: kube.Records}})
	must(w.t)(list, err)
	all := map[string]items{}
	for _, v := range list.Variables {
		out, err := msg.VariableGet.Call(ctx, w.call, &msg.IDQuery{ID: v.Path})
		must(w.t)(out, err)
		all[strings.TrimPrefix(v.Path, kube.Records)] = out.Variables[0].Items
	}
	return all
}

func TestMigration(t *testing.T) {
	w := newWorld(t, feature.Policies)
	must(t)(msg.JobRegister.Call(w.ctx, w.call, new(job("web"))))
	damaged := &msg.VariableRequest{Path: kube.Records + "Pod/damaged", Items: items{"manifest": "{"}}
	for _, r := range append(released(), damaged) {
		must(t)(msg.VariablePut.Call(w.ctx, w.call, r))
	}
	want, web, before := w.records(w.ctx), w.Store.Snapshot().Job("default", "web"), w.index()
	_, unlisted := msg.ObjectsList.Call(w.ctx, w.call, &msg.StatusRequest{})
	if err := w.migrate(w.ctx); err != nil || w.index() != before || model.CodeOf(unlisted) != model.CodeNotFound {
		t.Fatalf("below the feature level: %v, %v, %d entries", err, unlisted, w.index()-before)
	}

	w.Must(&fsm.FeatureLevel{Level: feature.Objects})
	if err := w.migrate(w.ctx); err == nil || !strings.Contains(err.Error(), "Pod/damaged") || w.object("Service", "a") == nil {
		t.Fatalf("the damaged record gives %v, or holds up the others", err)
	}
	if _, err := msg.ObjectsList.Call(w.ctx, w.call, &msg.StatusRequest{}); err == nil || !strings.Contains(err.Error(), "Pod/damaged") {
		t.Errorf("a list without the damaged record: %v", err)
	}
	must(t)(msg.VariableDelete.Call(w.ctx, w.call, &msg.VariableRequest{Path: damaged.Path}))
	must(t)(nil, w.migrate(w.ctx))

	w.expectListed(w.ctx, "Secret/db", "Deployment/web", "Service/b", "Service/a")
	delete(want, "Pod/damaged")
	delete(want, "Deployment/purged")
	if got := w.records(w.ctx); !maps.EqualFunc(got, want, maps.Equal) {
		t.Errorf("got %v, want %v", got, want)
	}
	if o := w.object("Deployment", "web"); w.Store.Snapshot().Job("default", "web") != web || o.UID == "" || len(o.Revisions) != 1 {
		t.Errorf("the job has changed, or its object is incomplete: %+v", o)
	}
}

func TestRecordsAreViewsOfObjects(t *testing.T) {
	w := newWorld(t, feature.Objects)
	for _, r := range released()[:3] {
		must(t)(msg.VariablePut.Call(w.ctx, w.call, r))
		if w.Store.Snapshot().Variable("default", r.Path) != nil {
			t.Errorf("%s is a variable", r.Path)
		}
	}
	w.write(&request{Put: []msg.ObjectPut{put("Ingress", "unknown-to-them", "")}})
	expect := func(ctx context.Context, want ...string) {
		t.Helper()
		if got := slices.Sorted(maps.Keys(w.records(ctx))); !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	expect(w.ctx, "Deployment/web", "Secret/db", "Service/b")
	variablesOnly := w.as(nil, acl.List, acl.Read, acl.Write)
	expect(variablesOnly, "Secret/db")
	for want, r := range map[model.Code]*msg.VariableRequest{
		model.CodeDenied:  released()[3],
		model.CodeInvalid: {Path: kube.Records + "Service/a", Items: items{"k": "v"}},
	} {
		if _, err := msg.VariablePut.Call(variablesOnly, w.call, r); model.CodeOf(err) != want {
			t.Errorf("%v: got %v, want %s", r.Items, err, want)
		}
	}
	for range 2 {
		must(t)(msg.VariableDelete.Call(w.ctx, w.call, &msg.VariableRequest{Path: kube.Records + "Service/b"}))
	}
	expect(w.ctx, "Deployment/web", "Secret/db")
}
