package server_test

import (
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server"
	"github.com/steppe-project/steppe/model"
)

// TestColdStart: db, api and web of one job run on a node; it boots anew. Each may begin
// when its agent, as it runs now, has said that the one before does.
func TestColdStart(t *testing.T) { bubble(t, testColdStart) }

func testColdStart(t *testing.T) {
	c := start(t, server.Config{})
	n := newNode("n1")
	n.ReportsFrom = 1000
	before := c.join(n, true)
	j := job("shop", 1)
	for i, name := range []string{"db", "api", "web"} {
		g := j.TaskGroups[0].Copy()
		g.Name = name
		if i > 0 {
			g.DependsOn = []*model.Dependency{{Name: []string{"db", "api"}[i-1], Condition: model.ConditionStarted}}
		}
		j.TaskGroups = append(j.TaskGroups, g)
	}
	j.TaskGroups = j.TaskGroups[1:]
	c.register(j)
	ids := map[string]string{}
	order := n.ReportsFrom
	say := func(group, state string) {
		t.Helper()
		order++
		_, err := msg.NodeUpdateAllocs.Call(t.Context(), c.call, &msg.NodeUpdateAllocsRequest{
			NodeID: n.ID, SecretID: n.SecretID, Updates: []*model.AllocUpdate{{
				ID: ids[group], ClientStatus: model.ClientRunning, Order: order,
				TaskStates: map[string]*model.TaskState{"main": {State: state, StartedAt: time.Now()}},
			}},
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, group := range []string{"db", "api", "web"} {
		c.until(group+" is placed", func() bool {
			for a := range c.store.Snapshot().AllocsByJob(model.DefaultNamespace, "shop") {
				ids[a.TaskGroup] = a.ID
			}
			return ids[group] != ""
		})
		say(group, model.TaskRunning)
	}
	// may waits for what the servers say of a group; "" is that it may begin.
	may := func(group, want string) {
		t.Helper()
		c.until(group+": "+want, func() bool {
			resp, err := msg.NodeMayBegin.Call(t.Context(), c.call, &msg.NodeMayBeginRequest{AllocIDs: []string{ids[group], "unknown"}})
			if err != nil {
				t.Fatal(err)
			}
			if want == "" {
				return len(resp.Waits) == 0
			}
			return len(resp.Waits) == 1 && resp.Waits[0].AllocID == ids[group] && strings.Contains(resp.Waits[0].For[0], want)
		})
	}
	may("web", "")
	before.stop()
	booted := *n
	booted.ReportsFrom, order = order+1000, order+1000
	n = &booted
	c.join(n, true)
	may("db", "")
	may("api", "waits until group db is started: 0 of 1")
	say("db", model.TaskRunning)
	say("api", model.TaskPending)
	may("api", "")
	may("web", "waits until group api is started: 0 of 1")
	say("api", model.TaskRunning)
	may("web", "")
	if _, err := msg.NodeMayBegin.Call(t.Context(), c.call, &msg.NodeMayBeginRequest{AllocIDs: make([]string, 5000)}); model.CodeOf(err) != model.CodeInvalid {
		t.Errorf("5000 at once: %v", err)
	}
}
