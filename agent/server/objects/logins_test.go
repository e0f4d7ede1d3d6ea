package objects

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/trash"
)

func newWorldWithLogins(t *testing.T) *world {
	w := newWorld(t)
	w.Must(&fsm.EnableACL{})
	w.Must(&fsm.IngressSettings{Settings: routing.Settings{Domain: "apps.test"}})
	return w
}

// routedJob has one container, with a service at port 80.
func routedJob(id, service string, network model.NetworkResource, routes ...*model.Route) msg.JobRegisterRequest {
	r := job(id)
	g := r.Job.TaskGroups[0]
	g.Count, g.Networks = 0, []*model.NetworkResource{&network}
	g.Services = []*model.Service{{Name: service, PortLabel: "80", Routes: routes}}
	g.Tasks[0].Driver, g.Tasks[0].Config = "container", map[string]any{"image": "web:1"}
	return r
}

// serve releases an app of such a job.
func (w *world) serve(ctx context.Context, id, service string, network model.NetworkResource, routes ...*model.Route) error {
	r := routedJob(id, service, network, routes...)
	_, err := w.Write(ctx, &msg.ObjectsWriteRequest{Jobs: []msg.JobRegisterRequest{r}, Release: &apps.Intent{Namespace: "default", App: id, Guarded: true}})
	return err
}

var bridge = model.NetworkResource{Mode: model.NetworkBridge}

func (w *world) serveAdmin() error {
	return w.serve(w.ctx, "admin", "admin", bridge, &model.Route{Hosts: []string{"admin.test"}, Login: &model.RouteLogin{}})
}

func (w *world) expectRefusal(err error, want string) {
	w.t.Helper()
	if !strings.Contains(fmt.Sprint(err), want) {
		w.t.Errorf("got %v, want %q", err, want)
	}
}

func TestASecondJobOfAServiceWithALogin(t *testing.T) {
	for want, network := range map[string]model.NetworkResource{
		"publishes that port":       {Mode: model.NetworkBridge, ReservedPorts: []model.Port{{Label: "http", Value: 8080, To: 80}}},
		"not on the bridge network": {Mode: "cni/lan"},
	} {
		w := newWorldWithLogins(t)
		must(t)(nil, w.serveAdmin())
		w.expectRefusal(w.serve(w.ctx, "second", "admin", network), want)
		must(t)(nil, w.serve(w.ctx, "second", "admin", bridge))
		dynamic := model.NetworkResource{Mode: model.NetworkBridge, DynamicPorts: []model.Port{{Label: "http", To: 80}}}
		must(t)(nil, w.serve(w.ctx, "second", "admin", dynamic))
		must(t)(nil, w.serve(w.ctx, "third", "other", network))

		w = newWorldWithLogins(t)
		must(t)(nil, w.serve(w.ctx, "second", "admin", network))
		w.expectRefusal(w.serveAdmin(), want)
	}
}

func TestAnAgentOpensNoOtherApp(t *testing.T) {
	w := newWorldWithLogins(t)
	must(t)(nil, w.serveAdmin())
	agent := w.as([]acl.Capability{acl.SubmitJob, acl.ReadJob, acl.UndoableOnly})
	w.expectRefusal(w.serve(agent, "side", "admin", bridge, &model.Route{Hosts: []string{"side.test"}}), "admits only some")
	w.expectRefusal(w.serve(agent, "side", "side", bridge, &model.Route{Hosts: []string{"admin.test"}, Path: "/side"}), "no longer asks for the login")
	must(t)(nil, w.serve(agent, "side", "side", bridge, &model.Route{Hosts: []string{"side.test"}}))
}

// TestNoGuardedAddressOpensUnasked sends random writes of routes. An address may lose its login only if the write is of the job that
// had the login, and its new file says so. Stopping or deleting the job says nothing.
func TestNoGuardedAddressOpensUnasked(t *testing.T) {
	paths, refusals := []string{"/", "/admin", "/admin/keys", "/hooks"}, 0
	answers := func(w *world) map[string]*routing.Entry {
		all := map[string]*routing.Entry{}
		matcher := routing.NewMatcher(routing.InForce(slices.Collect(w.Store.Snapshot().Routes())))
		for _, path := range paths {
			if match, _ := matcher.Match("a.test", path, nil); len(match.Entries) > 0 {
				all[path] = match.Entries[0]
			}
		}
		return all
	}
	admitsViewers := func(e *routing.Entry, path string) bool {
		login := e.Route.Login
		return login == nil || len(login.Roles) == 0 || slices.Contains(login.Open, path)
	}
	rapid.Check(t, func(dice *rapid.T) {
		w := newWorldWithLogins(t)
		for range 12 {
			id := rapid.SampledFrom([]string{"a", "b", "c"}).Draw(dice, "job")
			route := &model.Route{Hosts: []string{"a.test"}, Path: rapid.SampledFrom(paths).Draw(dice, "path")}
			route.Login = rapid.SampledFrom([]*model.RouteLogin{nil, nil, {}, {Roles: []string{"admins"}}}).Draw(dice, "login")
			r := routedJob(id, rapid.SampledFrom([]string{id, "shared"}).Draw(dice, "service"), bridge, route)
			before := answers(w)
			var err error
			write := rapid.SampledFrom([]string{"run", "run", "apply", "stop", "delete", "prune", "revert", "undo"}).Draw(dice, "write")
			switch write {
			case "run":
				_, err = msg.JobRegister.Call(w.ctx, w.call, &r)
			case "apply":
				_, err = w.Write(w.ctx, &msg.ObjectsWriteRequest{Jobs: []msg.JobRegisterRequest{r}})
			case "stop":
				_, err = msg.JobDeregister.Call(w.ctx, w.call, &msg.JobDeregisterRequest{JobID: id})
			case "delete":
				_, err = msg.JobDeregister.Call(w.ctx, w.call, &msg.JobDeregisterRequest{JobID: id, Purge: true})
			case "prune":
				_, err = w.Write(w.ctx, &msg.ObjectsWriteRequest{Purge: []msg.JobDeregisterRequest{{JobID: id, Purge: true}}})
			case "revert":
				_, err = msg.JobRevert.Call(w.ctx, w.call, &msg.JobRevertRequest{JobID: id})
			case "undo":
				_, err = msg.TrashUndo.Call(w.ctx, w.call, &msg.TrashRequest{Noun: trash.Job, Name: id})
			}
			if strings.Contains(fmt.Sprint(err), "nothing was changed, because afterwards") {
				refusals++
			}
			for path, now := range answers(w) {
				was := before[path]
				if was == nil || was.Route.Login == nil || now.RefusesAll() {
					continue
				}
				opened := now.Route.Login == nil || !admitsViewers(was, path) && admitsViewers(now, path)
				removes := write == "stop" || write == "delete" || write == "prune"
				if asked := !removes && was.JobID == id && (now.JobID == id || now.Service != was.Service); opened && !asked {
					dice.Fatalf("a write of %s has opened %s: job %s answers instead of %s", id, path, now.JobID, was.JobID)
				}
			}
		}
	})
	if refusals == 0 {
		t.Error("no write was refused")
	}
}

func TestAnAgentStopsNoReleaseCommand(t *testing.T) {
	w := newWorld(t)
	intent := &apps.Intent{Namespace: "default", App: "shop", Guarded: true, Commands: map[string]string{"shop": "migrate"}}
	w.write(&msg.ObjectsWriteRequest{Jobs: []msg.JobRegisterRequest{routedJob("shop", "shop", bridge)}, Release: intent})
	_, err := w.rollback(w.as([]acl.Capability{acl.SubmitJob, acl.ReadJob, acl.UndoableOnly}), &msg.RollbackRequest{Name: "shop"})
	w.expectRefusal(err, "stopping the release command of v1")
	must(t)(w.rollback(w.ctx, &msg.RollbackRequest{Name: "shop"}))
}
