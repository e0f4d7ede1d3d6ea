package server_test

import (
	"reflect"
	"slices"
	"testing"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

func TestNarrowListsOfRoutesArePartsOfTheWhole(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := start(t, server.Config{Past: noHistory})
		list := func(q msg.RouteQuery) []*routing.Status {
			resp, err := msg.RouteList.Call(t.Context(), c.call, &q)
			if err != nil {
				t.Fatal(err)
			}
			return seq.Map(resp.List.Routes, func(s *routing.Status) *routing.Status {
				s.Certificate, s.URL = nil, "" // one may arrive between two lists
				return s
			})
		}
		for _, added := range []struct {
			name  string
			route model.Route
		}{
			{"open", model.Route{Hosts: []string{"a.test", "b.test"}, Path: "/"}},
			{"closed", model.Route{Hosts: []string{"a.test"}, Path: "/cart", Closed: "stocktaking"}},
			{"guarded", model.Route{Hosts: []string{"c.test"}, Path: "/", Allow: []string{"10.0.0.0/8"}}},
		} {
			j := web("a")
			g := j.TaskGroups[0]
			j.ID, j.Name, j.Meta, g.Count = added.name, added.name, nil, 0
			g.Services[0].Name, g.Services[0].Routes = added.name, []*model.Route{&added.route}
			c.register(j)
			whole := list(msg.RouteQuery{})
			for _, hosts := range [][]string{{"a.test"}, {"c.test", "b.test", "c.test"}, {"none.test"}} {
				want := seq.Select(whole, func(s *routing.Status) bool { return slices.Contains(hosts, s.Host) })
				if got := list(msg.RouteQuery{Hosts: hosts}); len(got)+len(want) > 0 && !reflect.DeepEqual(got, want) {
					t.Errorf("with the job %s, %v have %d routes, want %d", added.name, hosts, len(got), len(want))
				}
			}
			if got := list(msg.RouteQuery{Summary: true}); len(whole) == 0 || len(got) > 0 {
				t.Errorf("the summary has %d of %d routes", len(got), len(whole))
			}
		}
	})
}
