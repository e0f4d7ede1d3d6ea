package kubeapi

import (
	"context"
	"log/slog"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/regions"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/sets"
	"github.com/steppe-project/steppe/model/tenancy"
)

// frontWith returns the API of a state with these rows. It has no servers and no keys.
func frontWith(t *testing.T, rows ...any) *Front {
	store := state.New()
	x := store.Begin(state.SeedIndex + 1)
	err := x.Do(func() error {
		for _, row := range rows {
			x.Put(row)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	x.Publish()
	return New(Config{Store: store, Logger: slog.New(slog.DiscardHandler)})
}

func TestCollectorSurvivesAPanic(t *testing.T) {
	owned := func(name string) *kube.Object {
		return &kube.Object{
			Key: kube.Key{Namespace: "default", Kind: "ServiceAccount", Name: name}, Owners: []kube.Owner{{APIVersion: "v1", Kind: "Secret", Name: "s"}},
		}
	}
	secret := &model.SealedVariable{Variable: model.Variable{Namespace: "default", Path: "secrets/s"}} // reading it needs the keys
	task := frontWith(t, secret, owned("a"), owned("b")).CollectorTask(func(ctx context.Context) context.Context { return ctx })
	if err := task.Run(t.Context()); err == nil || !strings.Contains(err.Error(), `ServiceAccount b in "default": internal error`) {
		t.Errorf("got %v, want a failure for each object", err)
	}
}

func TestWaitingForPodsReplacesAnOldRefusal(t *testing.T) {
	holder := &kube.Object{Key: namespaceKey("default"), DeleteTime: 1}
	account := &kube.Object{Key: kube.Key{Namespace: "default", Kind: "ServiceAccount", Name: "a"}}
	job := &model.Job{Namespace: "default", ID: "late", Status: model.JobStatusRunning}
	f := frontWith(t, holder, account, job, &model.Allocation{ID: "a1", Namespace: "default", JobID: "late", Job: job, ClientStatus: model.ClientRunning})
	c := &collector{Front: f, snap: f.cfg.Store.Snapshot(), refused: map[kube.Key]refusal{account.Key: {reason: errNotAdmitted}}}
	if got := c.heldBy(holder, c.empty(holder)); !strings.Contains(got, `such as "late"`) {
		t.Errorf("the namespace says %q", got)
	}
}

func TestPreviewHasNoCustomObjects(t *testing.T) {
	const preview = "preview-fix--shop"
	f := frontWith(t, &tenancy.Namespace{Name: preview, Meta: map[string]string{repos.MetaPreview: "default/shop"}}, &kube.Object{
		Key: kube.Key{Group: kinds.Extensions, Kind: kinds.DefinitionKind, Name: "widgets.example.com"},
		Manifest: []byte(`{"spec":{"group":"example.com","scope":"Namespaced","names":{"kind":"Widget","plural":"widgets"},
			"versions":[{"name":"v1","served":true,"storage":true,"schema":{"openAPIV3Schema":{"type":"object"}}}]}}`),
	})
	for namespace, refused := range map[string]bool{preview: true, "default": false} {
		who := &acl.Principal{App: "shop", Rules: acl.Rules{{Resource: acl.Namespace, Name: namespace, Capabilities: []acl.Capability{acl.ReadJob}}}}
		plan := &msg.ObjectsWriteRequest{Custom: []kube.Custom{{
			Namespace: namespace, Kind: "Widget.example.com", Version: "v1", Name: "w",
			Manifest: `{"apiVersion":"example.com/v1","kind":"Widget","metadata":{"name":"w"}}`,
		}}}
		_, _, err := f.PlanCustom(rpc.WithPrincipal(t.Context(), who), f.cfg.Store.Snapshot(), plan)
		if refused != (model.CodeOf(err) == model.CodeDenied) || refused != (len(plan.Put) == 0) {
			t.Errorf("in %s: got %v and %d rows", namespace, err, len(plan.Put))
		}
	}
}

func TestRecordsOfApplyDoNotKeepANamespace(t *testing.T) {
	for path, keeps := range map[string]bool{sets.Projects + "shop": false, sets.Lists + "shop": false, "shop/keys": true} {
		v := &model.SealedVariable{}
		v.Namespace, v.Path = "team", path
		f := frontWith(t, &tenancy.Namespace{Name: "team"}, v)
		q := (&collector{Front: f, snap: f.cfg.Store.Snapshot()}).requestFor(namespaceKey("team"))
		if _, err := q.namespaceToDelete(q.res.New()); (err != nil) != keeps {
			t.Errorf("%s: got %v, want a refusal: %t", path, err, keeps)
		}
	}
}

// Otherwise its objects would be deleted, and the namespace would stay terminating.
func TestNamespaceThatCannotEndIsNotEmptied(t *testing.T) {
	f := frontWith(t, &tenancy.Namespace{Name: "watched"}, &repos.Source{Namespace: "watched", App: "shop"},
		&tenancy.Namespace{Name: "copied", Origin: "eu"}, &regions.Record{Replication: &regions.Replication{Source: "eu"}})
	for name, want := range map[string]string{"watched": "steppe git delete", "copied": `copy from region "eu"`} {
		q := (&collector{Front: f, snap: f.cfg.Store.Snapshot()}).requestFor(namespaceKey(name))
		if _, err := q.namespaceToDelete(q.res.New()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", name, err, want)
		}
	}
}
