package objects

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/feature"
	"github.com/steppe-project/steppe/model/routing"
)

func newWorldWithLogins(t *testing.T) *world {
	w := newWorld(t, feature.Newest)
	w.Must(&fsm.EnableACL{})
	w.Must(&fsm.IngressSettings{Settings: routing.Settings{Domain: "apps.test"}})
	return w
}

// serve releases an app of one container, with a service at port 80.
func (w *world) serve(ctx context.Context, id, service string, network model.NetworkResource, routes ...*model.Route) error {
	r := job(id)
	g := r.Job.TaskGroups[0]
	g.Count, g.Networks = 0, []*model.NetworkResource{&network}
	g.Services = []*model.Service{{Name: service, PortLabel: "80", Routes: routes}}
	g.Tasks[0].Driver, g.Tasks[0].Config = "container", map[string]any{"image": "web:1"}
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
		"publishes that port":       {Mode: model.NetworkBridge, DynamicPorts: []model.Port{{Label: "http", To: 80}}},
		"not on the bridge network": {Mode: "cni/lan"},
	} {
		w := newWorldWithLogins(t)
		must(t)(nil, w.serveAdmin())
		w.expectRefusal(w.serve(w.ctx, "second", "admin", network), want)
		must(t)(nil, w.serve(w.ctx, "second", "admin", bridge))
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
	w.expectRefusal(w.serve(agent, "side", "side", bridge, &model.Route{Hosts: []string{"admin.test"}, Path: "/side"}), "admits only some")
	must(t)(nil, w.serve(agent, "side", "side", bridge, &model.Route{Hosts: []string{"side.test"}}))
}
