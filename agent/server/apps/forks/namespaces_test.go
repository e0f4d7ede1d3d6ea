package forks

import (
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/server/memlog"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model/feature"
	"github.com/steppe-project/steppe/model/mesh"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/tenancy"
)

func TestPreviewsAndForksFollowTheRulesOfTheirNamespace(t *testing.T) {
	log := memlog.New()
	log.Must(&fsm.FeatureLevel{Level: feature.Postgres})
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
