package liveness

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
)

// The leader's log tells of each loss, each return and the brake once.
func TestHerald(t *testing.T) {
	s := newScene()
	var out strings.Builder
	d := NewInbox(s.l, s.store, s, func() time.Time { return s.now }, slog.New(slog.NewTextHandler(&out, nil)))
	snap, sub := s.store.Subscribe(state.TableNodes)
	defer sub.Close()
	d.Reset(snap)
	for _, c := range []struct {
		status string
		nodes  []int
		want   []string // what each line has, in order
	}{
		{model.NodeStatusReady, []int{1, 2, 3, 4}, nil},
		{model.NodeStatusDown, []int{4}, []string{`WARN msg="nodes are marked down: their allocations will be replaced" nodes=[n4] reason=silent advice=`}},
		{model.NodeStatusReady, []int{4}, []string{`INFO msg="nodes are back" nodes=[n4]`}},
		{model.NodeStatusReady, []int{4}, nil},
		{model.NodeStatusDisconnected, []int{1, 2},
			[]string{"WARN msg=\"many nodes vanished together: the brake is on, and what they run is not replaced\" nodes=\"[n1 n2]\""}},
		{model.NodeStatusDisconnected, []int{3}, []string{`WARN msg="the brake holds more nodes" nodes=[n3]`}},
		{model.NodeStatusDown, []int{1}, []string{"nodes=[n1]"}},
		{model.NodeStatusReady, []int{2, 3}, []string{`INFO msg="nodes are back" nodes="[n2 n3]"`, `INFO msg="the brake is off`}},
	} {
		out.Reset()
		cmd := &fsm.NodeStatus{}
		for _, i := range c.nodes {
			id := fmt.Sprint("n", i)
			if s.store.Snapshot().Node(id) == nil {
				s.apply(&fsm.RegisterNode{Node: &model.Node{ID: id, Name: id, Status: c.status}})
			}
			cmd.Updates = append(cmd.Updates, fsm.NodeStatusUpdate{NodeID: id, Status: c.status, Reason: "silent"})
		}
		s.apply(cmd)
		changes, err := sub.Poll()
		if err != nil {
			t.Fatal(err)
		}
		d.Observe(changes)
		lines := strings.Split(strings.TrimSuffix(out.String(), "\n"), "\n")
		if out.Len() == 0 {
			lines = nil
		}
		if len(lines) != len(c.want) {
			t.Errorf("%v %s: %q", c.nodes, c.status, lines)
			continue
		}
		for i, want := range c.want {
			if !strings.Contains(lines[i], want) {
				t.Errorf("%v %s: %q, without %q", c.nodes, c.status, lines[i], want)
			}
		}
	}
}

// Ten thousand nodes are one line, and not a long one.
func TestNames(t *testing.T) {
	nodes := make([]*model.Node, maxNamed+3)
	for i := range nodes {
		nodes[i] = &model.Node{Name: "n"}
	}
	if got := names(nodes); len(got) != maxNamed+1 || got[maxNamed] != "and 3 more" {
		t.Error(got)
	}
}
