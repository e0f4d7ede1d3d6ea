package query

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/mesh"
)

func meshState(mode string) *state.Snapshot {
	store := state.New()
	x := store.Begin(2)
	x.Put(&mesh.Config{Mode: mode})
	for name, attributes := range map[string]map[string]string{
		"joined":   {mesh.AttrSupported: "1"},
		"rootless": {},
		"troubled": {mesh.AttrSupported: "1", mesh.AttrProblem: "a route overlaps"},
	} {
		x.Put(&model.Node{ID: name, Name: name, Status: model.NodeStatusReady, Attributes: attributes})
	}
	x.Put(&model.Node{ID: "gone", Name: "gone", Status: model.NodeStatusDown})
	x.Put(&mesh.Peer{NodeID: "joined", PublicKey: "k", Blocks: []string{"10.208.0.0/24"}})
	for i, a := range []struct{ namespace, job, node, group, driver, task, status string }{
		{"default", "container", "joined", "", "docker", "", model.ClientRunning},
		{"default", "container", "rootless", "", "docker", "", model.ClientRunning},
		{"default", "container", "troubled", "", "docker", "", model.ClientRunning},
		{"default", "bridged", "joined", "bridge", "exec", "", model.ClientRunning},
		{"default", "ended", "joined", "", "exec", "", model.ClientComplete},
		{"default", "host", "joined", "bridge", "docker", "host", model.ClientRunning},
		{"team", "cni", "joined", "cni/lan", "docker", "", model.ClientRunning},
		{"team", "plain", "joined", "", "exec", "", model.ClientRunning},
	} {
		g := &model.TaskGroup{
			Name: "g", Networks: []*model.NetworkResource{{Mode: a.group}},
			Tasks: []*model.Task{{Driver: a.driver, Config: map[string]any{"network_mode": a.task}}},
		}
		x.Put(&model.Allocation{
			ID: fmt.Sprint(i), Namespace: a.namespace, JobID: a.job, NodeID: a.node, TaskGroup: "g", ClientStatus: a.status,
			Job: &model.Job{TaskGroups: []*model.TaskGroup{g}},
		})
	}
	x.Publish()
	return store.Snapshot()
}

func TestMeshNamesWhatIsNotCovered(t *testing.T) {
	uncovered := func(ctx context.Context, mode string) string {
		var b strings.Builder
		s := meshStatusOf(ctx, meshState(mode))
		for _, n := range s.Uncovered.Nodes {
			fmt.Fprintf(&b, "%s: %s\n", n.Name, n.Reason)
		}
		for _, j := range s.Uncovered.Jobs {
			fmt.Fprintf(&b, "%s/%s %d: %s\n", j.Namespace, j.JobID, j.Allocations, j.Reason)
		}
		return b.String()
	}
	const (
		nodes = "rootless: its agent cannot make networks, which needs root\ntroubled: a route overlaps\n"
		first = "default/container 2: its node has not joined\ndefault/host 1: it uses the machine's network\n"
		team  = "team/cni 1: it uses the network cni/lan\nteam/plain 1: it uses the machine's network\n"
	)
	reader := rpc.WithPrincipal(t.Context(), &acl.Principal{
		Kind: acl.KindToken, Rules: acl.Rules{{Resource: acl.Namespace, Name: "team", Capabilities: []acl.Capability{acl.ReadJob}}},
	})
	for _, c := range [][2]string{
		{uncovered(t.Context(), mesh.On), nodes + first + team},
		{uncovered(reader, mesh.On), nodes + team},
		{uncovered(t.Context(), mesh.Trial), nodes},
		{uncovered(t.Context(), mesh.Off), ""},
	} {
		if c[0] != c[1] {
			t.Errorf("got\n%swant\n%s", c[0], c[1])
		}
	}
}

func TestWhichInstancesOtherNodesReach(t *testing.T) {
	for _, c := range []struct {
		mode, node, local, remote string
		want                      bool
	}{
		{mesh.On, "joined", "10.208.0.2:80", "", true},
		{mesh.Trial, "joined", "10.208.0.2:80", "", false},
		{mesh.On, "joined", "127.0.0.1:80", "", false},
		{mesh.On, "old", "172.26.64.2:80", "", false},
		{mesh.Off, "old", "172.26.64.2:80", "192.0.2.1:20000", true},
	} {
		r := &model.ServiceRegistration{NodeID: c.node, Route: model.ServiceRoute{Local: c.local, Remote: c.remote}}
		if got := reachedFromOthers(meshState(c.mode), r); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}
