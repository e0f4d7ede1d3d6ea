package forks

import (
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/server/memlog"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/mesh"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/tenancy"
)

func TestPreviewsAndForksFollowTheRulesOfTheirNamespace(t *testing.T) {
	log := memlog.New()
	log.Must(&fsm.SetMesh{Config: mesh.Config{Mode: mesh.On, Range: mesh.DefaultRange, Port: mesh.DefaultPort}})
	h := &Handlers{Config: Config{Store: log.Store, Host: log, Now: time.Now}}
	source := repos.Source{Namespace: "default", App: "shop", Previews: []repos.Branch{{Name: "fix", Namespace: "preview-fix--shop"}}}
	fork := &repos.Fork{Parent: "default", App: "shop", Name: "1", ExpireTime: time.Now().Add(time.Hour).UnixNano()}
	log.Must(&fsm.PutSource{Source: source})
	parent := log.Store.Snapshot().Namespace("default")
	below := map[string]map[string]string{"preview-fix--shop": {repos.MetaPreview: source.Key()}, "fork-1--shop": fork.Meta(parent)}
	for name, meta := range below {
		log.Must(&fsm.UpsertNamespace{Namespace: repos.NamespaceBelow(parent, name, "", meta)})
	}
	log.Must(&fsm.UpsertNamespace{Namespace: &tenancy.Namespace{Name: "default", Capabilities: &tenancy.Capabilities{NoRoot: true}}})
	inherited := func(name string) *tenancy.Namespace {
		if err := h.inherit(t.Context()); err != nil {
			t.Fatal(err)
		}
		return log.Store.Snapshot().Namespace(name)
	}
	for name := range below {
		if changed, again := inherited(name), inherited(name); !changed.Capabilities.NoRoot || again != changed {
			t.Errorf("got %+v, and then %+v; want no_root, written once", changed, again)
		}
	}
}

func newForkOn(t *testing.T, nodeID string) (*memlog.Log, *Handlers, *repos.Fork) {
	log := memlog.New()
	log.Must(&fsm.SetMesh{Config: mesh.Config{Mode: mesh.On, Range: mesh.DefaultRange, Port: mesh.DefaultPort}})
	f := &repos.Fork{Parent: "default", App: "shop", Name: "1", Namespace: "fork-1--shop", ExpireTime: time.Now().Add(time.Hour).UnixNano()}
	commands, err := confinement(log.Store.Snapshot(), f)
	if err != nil {
		t.Fatal(err)
	}
	for _, command := range commands {
		log.Must(command)
	}
	if nodeID != "" {
		x := log.Store.Begin(log.Store.Snapshot().Index())
		x.Put(&model.HostVolume{ID: "v", Namespace: f.Namespace, Name: "data", NodeID: nodeID, State: model.VolumeReady})
		x.Publish()
	}
	return log, &Handlers{Config: Config{Store: log.Store, Host: log, Now: time.Now}}, f
}

func TestForkEndsWithItsNode(t *testing.T) {
	log, h, f := newForkOn(t, "removed")
	if _, err := h.collect(t.Context()); err != nil || !h.hasEnded(log.Store.Snapshot(), log.Store.Snapshot().Namespace(f.Namespace)) {
		t.Errorf("the fork stays: %v", err)
	}
}

func TestForkEndsWithARestore(t *testing.T) {
	log, h, f := newForkOn(t, "node")
	live := log.Store.Snapshot()
	earlier := state.New()
	x := earlier.Begin(1)
	x.Put(live.Namespace("default"))
	x.Publish()
	for name, scratch := range map[string]*state.Store{"with the fork": log.Store.Fork(live), "without it": earlier} {
		if err := (fsm.Rewind{Live: live}).Merge(scratch); err != nil {
			t.Fatal(err)
		}
		if snap := scratch.Snapshot(); !h.hasEnded(snap, snap.Namespace(f.Namespace)) || snap.NetworkPolicy(f.Namespace, "fork") == nil {
			t.Errorf("after a snapshot %s, the fork stays or is not confined", name)
		}
	}
}

func TestPoliciesGoOnlyWithTheirNamespace(t *testing.T) {
	log, h, f := newForkOn(t, "")
	stale := log.Store.Snapshot()
	log.Must(&fsm.PutVariable{Namespace: f.Namespace, Path: "restored", Data: []byte("x")})
	if err := h.erase(t.Context(), stale, f.Namespace); err == nil || log.Store.Snapshot().NetworkPolicy(f.Namespace, "fork") == nil {
		t.Fatalf("a namespace that is not empty has lost its policy: %v", err)
	}
	if err := h.erase(t.Context(), log.Store.Snapshot(), f.Namespace); err != nil || log.Store.Snapshot().Namespace(f.Namespace) != nil {
		t.Errorf("the namespace stays: %v", err)
	}
}

func TestForkOfARestoredClusterDoesNotRun(t *testing.T) {
	log, h, f := newForkOn(t, "")
	log.Must(&fsm.SchedulerConfig{Config: &model.SchedulerConfiguration{RestoreHold: true}})
	if got := h.statusOf(log.Store.Snapshot(), f); got != repos.ForkDeleting {
		t.Errorf("the fork is %s", got)
	}
}
