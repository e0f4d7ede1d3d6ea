package objects

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"testing"

	"github.com/steppe-project/steppe/agent/consensus"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/admit"
	"github.com/steppe-project/steppe/agent/server/memlog"
	"github.com/steppe-project/steppe/agent/server/query"
	"github.com/steppe-project/steppe/agent/server/security/secrets"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/mesh"
	"github.com/steppe-project/steppe/model/policy"
)

// world is a leader on a log in memory.
type world struct {
	*memlog.Log
	*Handlers
	t    *testing.T
	ctx  context.Context
	call rpc.Caller
	// between, if set, runs once between a rehearsal and its proposal.
	between func()
}

func (w *world) Servers() ([]consensus.Server, uint64) {
	return []consensus.Server{{ID: "self", Voter: true}}, 1
}

func (w *world) Propose(ctx context.Context, cmds ...fsm.Command) ([]fsm.Outcome, error) {
	if between := w.between; between != nil && cmds[0].Kind == fsm.KindWriteObjects {
		w.between = nil
		between()
	}
	return w.Log.Propose(ctx, cmds...)
}

func newWorld(t *testing.T) *world {
	w := &world{Log: memlog.New(), t: t, ctx: t.Context()}
	w.Must(&fsm.SetMesh{Config: mesh.Config{Mode: mesh.On, Range: mesh.DefaultRange, Port: mesh.DefaultPort}})
	logger := slog.New(slog.DiscardHandler)
	vault := secrets.New(secrets.Config{ID: "self", Store: w.Store, Host: w, Logger: logger})
	admission := admit.Config{Store: w.Store, Proposer: w, Region: model.DefaultRegion, Now: w.Now}
	w.Handlers = New(Config{Store: w.Store, Host: w, Secrets: vault, Admission: admission, Now: w.Now})
	srv := rpc.NewServer(rpc.Config{Logger: logger})
	vault.Register(srv)
	admit.New(admission).Register(srv)
	query.New(query.Config{Store: w.Store, Consensus: w.Log, Secrets: vault}).Register(srv)
	w.Register(srv)
	w.call = srv.Caller()
	must(t)(msg.VariablePut.Call(w.ctx, w.call, &msg.VariableRequest{Path: "first", Items: map[string]string{"makes": "the key"}}))
	return w
}

func must(t *testing.T) func(any, error) {
	return func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
}

// as returns the context of a token with capabilities on the jobs of the default namespace, and others on its variables.
func (w *world) as(jobs []acl.Capability, variables ...acl.Capability) context.Context {
	return rpc.WithPrincipal(w.ctx, &acl.Principal{Kind: acl.KindToken, Rules: acl.Rules{
		{Resource: acl.Namespace, Name: "default", Capabilities: jobs},
		{Resource: acl.Variables, Name: "default", Path: "*", Capabilities: variables},
	}})
}

func (w *world) index() uint64 { return w.Store.Snapshot().Index() }

func (w *world) write(r *msg.ObjectsWriteRequest) *msg.ObjectsWriteResponse {
	w.t.Helper()
	out, err := w.Write(w.ctx, r)
	must(w.t)(out, err)
	return out
}

func (w *world) object(kind, name string) *kube.Object {
	return w.Store.Snapshot().Object(keyOf(kind, name))
}

// listed returns the objects that a caller sees, in their order.
func (w *world) listed(ctx context.Context) (names []string) {
	w.t.Helper()
	out, err := msg.ObjectsList.Call(ctx, w.call, &msg.StatusRequest{})
	must(w.t)(out, err)
	for _, o := range out.Objects {
		names = append(names, o.Key.Kind+"/"+o.Key.Name)
	}
	return names
}

func (w *world) expectListed(ctx context.Context, want ...string) {
	w.t.Helper()
	if got := w.listed(ctx); !slices.Equal(got, want) {
		w.t.Errorf("got %q, want %q", got, want)
	}
}

func keyOf(kind, name string) kube.Key {
	key, _ := kube.KeyOf("default", kind, name)
	return key
}

func put(kind, name, job string) msg.ObjectPut {
	manifest := fmt.Appendf(nil, `{"kind":%q,"metadata":{"name":%q}}`, kind, name)
	return msg.ObjectPut{Object: kube.Object{Key: keyOf(kind, name), Manifest: manifest, Job: job}, Overwrite: true}
}

func job(id string) msg.JobRegisterRequest {
	j := model.NewJob(model.JobTypeService)
	j.ID, j.Name, j.Namespace = id, id, "default"
	g := model.NewTaskGroup(j)
	task := model.NewTask(g)
	task.Name, task.Driver, task.Config = "t", "raw_exec", map[string]any{"command": "/bin/true"}
	g.Name, g.Tasks = "g", []*model.Task{task}
	j.TaskGroups = []*model.TaskGroup{g}
	return msg.JobRegisterRequest{Job: j, EnforceIndex: true}
}

// shop has one part of each kind that adds something.
func shop() *msg.ObjectsWriteRequest {
	return &msg.ObjectsWriteRequest{
		Bases:     []kube.Basis{{Namespace: "default"}},
		Put:       []msg.ObjectPut{put("Secret", "db", ""), put("Deployment", "web", "web"), put("Service", "b", ""), put("Service", "a", "")},
		Variables: []msg.VariableRequest{{Path: "secrets/db", Items: map[string]string{"password": "hunter2"}, CAS: new(uint64(0))}},
		Policies:  []policy.Policy{{Namespace: "default", Name: "p", Rules: model.NetworkPolicy{Inbound: &model.NetworkRules{}}}},
		Jobs:      []msg.JobRegisterRequest{job("web")},
	}
}
