package objects

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/storage/imagestore"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/images"
	"github.com/steppe-project/steppe/model/mesh"
	"github.com/steppe-project/steppe/model/operation"
	"github.com/steppe-project/steppe/model/policy"
)

// release makes a release that has no instances to wait for.
func (w *world) release(ctx context.Context, image, secret string) error {
	r, template := job("web"), model.NewTemplate()
	template.DestPath, template.EmbeddedTmpl = "secrets/env", `{{ nomadVar "nomad/jobs/web" }}`
	g := r.Job.TaskGroups[0]
	r.EnforceIndex, g.Count = false, 0
	g.Tasks[0].Driver, g.Tasks[0].Config, g.Tasks[0].Templates = "container", map[string]any{"image": image}, []*model.Template{template}
	_, err := w.Write(ctx, &msg.ObjectsWriteRequest{
		Jobs: []msg.JobRegisterRequest{r}, Variables: []msg.VariableRequest{{Path: "nomad/jobs/web", Items: map[string]string{"key": secret}}},
		Release: &apps.Intent{Namespace: "default", App: "web", Guarded: true},
	})
	return errors.Join(err, w.ReleaseTask().Run(w.ctx))
}

func TestReleaseCommandNamesTheOperationInItsWay(t *testing.T) {
	w := newWorld(t)
	must(t)(nil, w.release(w.ctx, "web:1", "one"))
	w.Must(&fsm.BeginOperation{Operation: operation.Operation{ID: "0123abcd", Namespace: "default", Kind: "db restore", Subject: "db", Apps: []string{"web"}}})
	r := job("web")
	r.EnforceIndex = false
	_, err := w.Write(w.ctx, &msg.ObjectsWriteRequest{
		Jobs: []msg.JobRegisterRequest{r}, Release: &apps.Intent{Namespace: "default", App: "web", Commands: map[string]string{"web": "migrate"}},
	})
	if want := "db restore db is in progress"; !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("got %v, want %q", err, want)
	}
}

func TestRollbackBringsBackComposeNetworks(t *testing.T) {
	w := newWorld(t)
	w.Must(&fsm.SetMesh{Config: mesh.Config{Mode: mesh.On, Range: mesh.DefaultRange, Port: mesh.DefaultPort}})
	const name = policy.ServicePrefix + "web"
	apply := func(admitted string) {
		r := job("web")
		r.EnforceIndex, r.Job.TaskGroups[0].Count = false, 0
		write := &msg.ObjectsWriteRequest{Release: &apps.Intent{Namespace: "default", App: "web", Guarded: true}}
		if admitted == "" {
			write.Jobs = []msg.JobRegisterRequest{r}
		} else {
			rules := model.NetworkPolicy{Inbound: &model.NetworkRules{Allow: []*model.NetworkRule{{Job: admitted}}}}
			write.Policies = []policy.Policy{{Namespace: "default", Name: name, Subject: policy.Subject{Job: "web"}, Rules: rules}}
		}
		must(t)(w.Write(w.ctx, write))
		must(t)(nil, w.ReleaseTask().Run(w.ctx))
	}
	for _, admitted := range []string{"", "api", "front"} {
		apply(admitted)
	}
	for _, want := range []string{"api", ""} {
		must(t)(w.rollback(w.ctx, &msg.RollbackRequest{Name: "web"}))
		must(t)(nil, w.ReleaseTask().Run(w.ctx))
		got := ""
		if p := w.Store.Snapshot().NetworkPolicy("default", name); p != nil {
			got = p.Rules.Inbound.Allow[0].Job
		}
		if got != want {
			t.Errorf("web admits %q, want %q", got, want)
		}
	}
}

func TestRollbackNeedsTheImageAndTheRights(t *testing.T) {
	const name = "localhost/web:latest"
	w := newWorld(t)
	first, second := "sha256:"+strings.Repeat("a", 64), "sha256:"+strings.Repeat("b", 64)
	for _, digest := range []string{first, second} {
		w.Must(&fsm.PutImage{Digest: digest, Names: []string{name}, Blobs: []images.Blob{{Digest: digest}}, NodeID: "n"})
		must(t)(nil, w.release(w.ctx, name, digest))
	}
	refused := func(ctx context.Context, to int, want string) {
		t.Helper()
		before := w.index()
		_, err := w.rollback(ctx, &msg.RollbackRequest{Name: "web", Rollback: apps.Rollback{To: to}})
		if !strings.Contains(fmt.Sprint(err), want) || w.index() != before {
			t.Errorf("got %v and %d entries, want %q and none", err, w.index()-before, want)
		}
	}
	refused(w.as([]acl.Capability{acl.SubmitJob}), 0, "variables:write")
	must(t)(w.rollback(w.ctx, &msg.RollbackRequest{Name: "web"}))
	must(t)(nil, w.ReleaseTask().Run(w.ctx))
	snap := w.Store.Snapshot()
	if got := images.Resolve(snap.Images(), name, snap.Job("default", "web"), ""); got.Digest != first {
		t.Errorf("the job has the image %s, want the first of that name", got.Digest)
	}
	w.Must(&fsm.RemoveImage{Digest: second, Erase: true})
	refused(w.ctx, 2, "the image of v2 is gone")
}

func TestRollbackPinsARegistrysImage(t *testing.T) {
	t.Run("only in the registry", func(t *testing.T) { testRollbackPins(t, false) })
	t.Run("also held under another name", func(t *testing.T) { testRollbackPins(t, true) })
}

func testRollbackPins(t *testing.T, held bool) {
	w, reported := newWorld(t), "sha256:"+strings.Repeat("a", 64)
	if held {
		w.Must(&fsm.PutImage{Digest: reported, Names: []string{"localhost/other:1"}, Blobs: []images.Blob{{Digest: reported}}, NodeID: "n"})
	}
	must(t)(nil, w.release(w.ctx, "web:1", "one"))
	r := *w.Store.Snapshot().Release("default", "web", 1)
	r.Parts = []apps.Part{{Job: "web", Images: map[string]string{"web:1": reported}}}
	w.Must(&fsm.PutRelease{Release: r.Release, IfIndex: r.ModifyIndex})
	must(t)(nil, w.release(w.ctx, "web:2", "one"))
	must(t)(w.rollback(w.ctx, &msg.RollbackRequest{Name: "web"}))
	job := w.Store.Snapshot().Job("default", "web")
	if got := imagestore.Digest(w.Store.Snapshot(), &model.Allocation{Job: job, TaskGroup: "g"}, job.TaskGroups[0].Tasks[0], "n"); got != reported {
		t.Errorf("a new instance gets the digest %q, want the one that v1 ran", got)
	}
}

func TestReleaseNeedsItsNamespace(t *testing.T) {
	w := newWorld(t)
	foreign := &msg.ObjectsWriteRequest{Jobs: []msg.JobRegisterRequest{job("web")}, Release: &apps.Intent{Namespace: "other", App: "web"}}
	if _, err := w.Write(w.as([]acl.Capability{acl.SubmitJob}), foreign); model.CodeOf(err) != model.CodeDenied {
		t.Errorf("a release in another team's namespace gets %v, want a refusal", err)
	}
}
