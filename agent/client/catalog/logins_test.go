package catalog

import (
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

func TestNoNodePortLeadsPastALogin(t *testing.T) {
	routed, published, metrics := endpoint(2, true)[0], endpoint(2, true)[0], endpoint(2, true)[0]
	routed.ID = "_nomad-task-1-group-web-web-http"
	published.Name, published.Route.NodePort = "second", 30081
	metrics.Name, metrics.Route.NodePort, metrics.Route.Remote = "metrics", 30082, "192.0.2.2:20001"
	route := func(login *model.RouteLogin) *msg.CatalogUpdate {
		entry := &routing.Entry{Service: "web", Port: "http", Route: &model.Route{Login: login}}
		return &msg.CatalogUpdate{Routes: []*msg.CatalogRoute{{Key: "admin", Entry: entry}}}
	}
	v, open := newView("1", ""), map[string]int{}
	for i, step := range []struct {
		update *msg.CatalogUpdate
		want   int
	}{
		{&msg.CatalogUpdate{Endpoints: []*msg.CatalogEndpoint{routed, published, metrics}}, 30081},
		{route(&model.RouteLogin{}), 0},
		{&msg.CatalogUpdate{Endpoints: []*msg.CatalogEndpoint{published}}, 0},
		{route(nil), 30081},
	} {
		v.apply(step.update, time.Now())
		for _, s := range v.update(false, time.Now()).Services {
			open[s.Name] = s.Endpoints[0].NodePort
		}
		if open["second"] != step.want || open["metrics"] != 30082 {
			t.Errorf("step %d: the node ports are %v", i, open)
		}
	}
}
