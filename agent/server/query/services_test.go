package query

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
)

func shopJob(count int) fsm.Body {
	return &fsm.RegisterJob{Job: &model.Job{ID: "shop", Namespace: "default",
		TaskGroups: []*model.TaskGroup{{Name: "g", Count: count, Services: []*model.Service{{Name: "web"}}}}}}
}

func shopNode(attributes map[string]string) fsm.Body {
	return &fsm.RegisterNode{Node: &model.Node{ID: "n", Name: "n1", Status: model.NodeStatusReady, Attributes: attributes}}
}

func shopPlan(id string) fsm.Body {
	return &fsm.ApplyPlan{Plan: &model.Plan{EvalID: "e", Namespace: "default", JobID: "shop",
		Groups: []*model.PlanGroup{{TaskGroup: "g", Placements: []*model.Placement{{ID: id, NodeID: "n"}}}}}}
}

func shopReport(id, name, status string, port int) fsm.Body {
	return &fsm.UpdateAllocs{Updates: []*model.AllocUpdate{{ID: id, ClientStatus: model.ClientRunning, Services: []*model.AllocService{{
		ID: id, Name: name, Tags: []string{"all", id}, Status: status, Route: model.ServiceRoute{VirtualPort: port, Local: "l"},
		Checks: []*model.CheckState{{Name: "alive", Status: status, Output: "refused"}},
	}}}}}
}

func TestWhyNoEndpoint(t *testing.T) {
	s := newStage()
	s.Must(shopNode(nil))
	for _, step := range []struct {
		body fsm.Body
		want string
	}{
		{shopJob(1), "is not placed"},
		{&fsm.SettleAddresses{Range: model.DefaultServiceRange}, "is not placed"},
		{shopPlan("a"), "is starting"},
		{shopReport("a", "web", "critical", 80), `check "alive" of shop.g[0] on node n1 fails: refused`},
		{shopReport("a", "web", "passing", 0), "has no port"},
		{shopReport("a", "web", "passing", 80), ""},
		{&fsm.NodeStatus{Updates: []fsm.NodeStatusUpdate{{NodeID: "n", Status: "down"}}}, "which is down"},
		{shopNode(map[string]string{model.AttrServicesProblem: "not root"}), "node n1 cannot balance connections: not root"},
		{&fsm.DeleteRegistration{Namespace: "default", Name: "web", ID: "a"}, "was deleted"},
		{shopReport("a", "web", "warning", 80), "was deleted"},
		{shopJob(0), "has count 0"},
		{&fsm.DeregisterJob{Namespace: "default", ID: "shop"}, "is stopped"},
		{&fsm.DeregisterJob{Namespace: "default", ID: "shop", Purge: true}, "its address is kept"},
	} {
		s.Must(step.body)
		got := ""
		for _, p := range Services(s.Store.Snapshot(), "default", "", "web")[0].Problems {
			got += p.Reason + "; "
		}
		if !strings.Contains(got, step.want) || step.want == "" && got != "" {
			t.Errorf("after %T: %q, want %q", step.body, got, step.want)
		}
	}
}

func TestReadyInstances(t *testing.T) {
	s := newStage()
	for _, b := range []fsm.Body{shopNode(nil), shopJob(5)} {
		s.Must(b)
	}
	for id, v := range map[string][2]string{"a": {"web", "passing"}, "b": {"web", "critical"},
		"c": {"web", "warning"}, "d": {"db", "passing"}, "e": {"new", "pending"}} {
		s.Must(shopPlan(id))
		s.Must(shopReport(id, v[0], v[1], 80))
	}
	ask := func(o msg.QueryOptions, choose string) (ids string) {
		out, err := msg.ServiceRegistrations.Call(t.Context(), s.call, &msg.ServiceQuery{QueryOptions: o, Name: "web", Choose: choose})
		if err != nil {
			return string(model.CodeOf(err))
		}
		for _, r := range out.Registrations {
			ids += r.ID
		}
		return strings.TrimSpace(ids + " " + out.NextToken)
	}
	for o, want := range map[msg.QueryOptions]string{
		{}: "ac", {Namespace: "*"}: "ac", {Namespace: "other"}: "", {Reverse: true}: "ca", {Filter: `Tags contains "c"`}: "c",
		{PerPage: 1}: "a default.c", {NextToken: "default.c"}: "c", {Filter: "("}: "invalid",
	} {
		if got := ask(o, ""); got != want {
			t.Errorf("%+v: %q, want %q", o, got, want)
		}
	}
	var chosen []string
	for key := range 16 {
		chosen = append(chosen, ask(msg.QueryOptions{}, fmt.Sprint("1|", key)))
	}
	slices.Sort(chosen)
	if fmt.Sprint(slices.Compact(chosen)) != "[a c]" || ask(msg.QueryOptions{}, "1") != "invalid" {
		t.Errorf("chosen: %v", chosen)
	}
	list, err := msg.ServiceList.Call(t.Context(), s.call, &msg.ServiceQuery{})
	if err != nil {
		t.Fatal(err)
	}
	if got := list.Namespaces[0].Services; len(got) != 2 || fmt.Sprint(*got[0], *got[1]) != "{db [all d]} {web [a all c]}" {
		t.Errorf("list: %v", got)
	}
	w := s.Store.Watch(state.TopicService("default", "web"))
	defer w.Close()
	s.Must(shopReport("d", "db", "critical", 80))
	if len(w.C()) > 0 {
		t.Error("another service woke a blocking query")
	}
	s.Must(shopReport("a", "web", "critical", 80))
	if len(w.C()) == 0 || ask(msg.QueryOptions{MinIndex: list.Index}, "") != "c" {
		t.Error("a blocking query missed a failed check")
	}
}
