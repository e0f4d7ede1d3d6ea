package control

import (
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/server/memlog"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

func TestTagRoutes(t *testing.T) {
	log := memlog.New()
	k := NewTagRoutes()
	snap, changes := log.Store.Subscribe(k.Reads()...)
	defer changes.Close()
	k.Reset(snap)
	expect := func(want string, body fsm.Body) {
		t.Helper()
		log.Must(body)
		batch, err := changes.Next(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		k.Observe(batch)
		if cmds, _ := k.Step(time.Now(), log.Store.Snapshot()); len(cmds) > 0 {
			if _, err := log.Propose(t.Context(), cmds...); err != nil {
				t.Fatal(err)
			}
		}
		if cmds, _ := k.Step(time.Now(), log.Store.Snapshot()); len(cmds) > 0 {
			t.Fatal("the component does not come to rest")
		}
		got := ""
		for e := range log.Store.Snapshot().ServedRoutes() {
			got += e.Host
			if e.Route.Compress {
				got += " compressed"
			}
			for _, allowed := range e.Route.Allow {
				got += " " + allowed
			}
		}
		if got != want {
			t.Fatalf("got %q, want %q", got, want)
		}
	}
	job := func(id string, tags ...string) fsm.Body {
		service := &model.Service{Name: id, PortLabel: "80", Tags: tags}
		return &fsm.RegisterJob{Job: &model.Job{ID: id, Namespace: "default", TaskGroups: []*model.TaskGroup{{Services: []*model.Service{service}}}}}
	}
	const enable, rule = "traefik.enable=true", "traefik.http.routers.web.rule=Host(`a.com`)"
	expect("", job("web", enable, rule))
	expect("a.com", &fsm.IngressSettings{Settings: routing.Settings{Tags: true}})
	expect("", job("web", enable, rule, "traefik.http.routers.web.middlewares=office"))
	expect("a.com 10.0.0.0/8", job("shared", "traefik.http.middlewares.office.ipallowlist.sourcerange=10.0.0.0/8"))
	expect("", &fsm.DeregisterJob{Namespace: "default", ID: "shared", Purge: true})
	expect("a.com", job("web", enable, rule))
	expect("a.com compressed", job("web", enable, rule, "traefik.http.routers.web.middlewares=z", "traefik.http.middlewares.z.compress=true"))
	expect("", job("web"))
}
