package server_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/gossip"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/model"
)

// pilotSettings are short, and bear with a slow machine.
var pilotSettings = model.AutopilotConfiguration{
	CleanupDeadServers: true, LastContactThreshold: 5 * time.Second, MaxTrailingLogs: 250, ServerStabilizationTime: 300 * time.Millisecond,
}

// set replaces autopilot's settings through c.
func (c *cluster) set(change func(*model.AutopilotConfiguration)) error {
	conf := pilotSettings
	if change != nil {
		change(&conf)
	}
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	_, err := msg.AutopilotSet.Call(ctx, c.call, &msg.AutopilotConfigRequest{Config: conf})
	return err
}

// voters are the ids of the members that vote, as c has them.
func (c *cluster) voters() (ids []string, members int) {
	list, _ := c.host.Servers()
	for _, m := range list {
		if m.Voter {
			ids = append(ids, m.ID)
		}
	}
	return ids, len(list)
}

// awaitVoters waits until these vote, of so many members.
func (c *cluster) awaitVoters(what string, members int, want ...*cluster) {
	c.t.Helper()
	var ids []string
	for _, w := range want {
		ids = append(ids, w.id)
	}
	slices.Sort(ids)
	c.until(what, func() bool {
		got, of := c.voters()
		return slices.Equal(got, ids) && of == members
	})
}

func TestZoneFailover(t *testing.T) { bubble(t, testZoneFailover) }

func testZoneFailover(t *testing.T) {
	all := startMany(t, 3, server.Config{})
	lead := leader(all)
	// Clean-up would remove the failed one once it has lost its vote.
	zones := func(a *model.AutopilotConfiguration) { a.EnableRedundancyZones, a.CleanupDeadServers = true, false }
	for i, c := range all {
		c.tell(func(m *gossip.Meta) { m.Zone = string(rune('a' + i)) })
	}
	if err := lead.set(nil); err != nil {
		t.Fatal(err)
	}
	if err := lead.set(zones); err != nil {
		t.Fatal(err)
	}
	i := slices.IndexFunc(all, func(c *cluster) bool { return c != lead })
	victim := all[i]
	standby := launch(t, lead.region, server.Config{Region: model.DefaultRegion})
	standby.tell(func(m *gossip.Meta) { m.Zone = string(rune('a' + i)) })
	lead.awaitVoters("standby", 4, all...)
	health := func() *msg.ServersHealthResponse {
		out, err := msg.AutopilotHealth.Call(context.Background(), lead.call, &msg.StatusRequest{})
		if err != nil {
			t.Fatal(err)
		}
		return out
	}
	lead.until("health of four", func() bool { h := health(); return h.Healthy && h.Optimistic == 2 && len(h.Zones) == 3 })
	if got, _ := lead.voters(); slices.Contains(got, standby.id) {
		t.Fatal("the standby votes")
	}
	victim.stop()
	lead.region.fail(victim.id, true)
	rest := slices.DeleteFunc(slices.Clone(all), func(c *cluster) bool { return c == victim })
	lead.awaitVoters("standby in the failed one's place", 4, append(rest, standby)...)

	// It is back: the one that took its place keeps it.
	back := launchIn(t, lead.region, server.Config{ID: victim.id, Region: model.DefaultRegion}, victim.dir)
	back.tell(func(m *gossip.Meta) { m.Zone = string(rune('a' + i)) })
	lead.until("health of four", func() bool { return health().Healthy })
	lead.awaitVoters("it as a standby", 4, append(rest, standby)...)
}

func TestUpgradeMigration(t *testing.T) { bubble(t, testUpgradeMigration) }

func testUpgradeMigration(t *testing.T) {
	old := startMany(t, 3, server.Config{})
	for _, c := range old {
		c.tell(func(m *gossip.Meta) { m.Build = "1.0.0" })
	}
	lead := leader(old)
	if err := lead.set(nil); err != nil {
		t.Fatal(err)
	}
	var next []*cluster
	add := func() {
		id := proposal.RandomID()
		lead.region.set(gossip.Member{ID: id}) // not seen as a server yet
		c := launchIn(t, lead.region, server.Config{ID: id, Region: model.DefaultRegion}, t.TempDir())
		c.tell(func(m *gossip.Meta) { m.Build = "1.1.0" })
		next = append(next, c)
	}
	upgrade := func() *msg.UpgradeHealth {
		for _, c := range append(slices.Clone(old), next...) {
			if c.host.Leadership().Self {
				out, err := msg.AutopilotHealth.Call(context.Background(), c.call, &msg.StatusRequest{})
				if err == nil {
					return out.Upgrade
				}
			}
		}
		return nil
	}
	add()
	add()
	lead.until("waiting for a third", func() bool {
		u := upgrade()
		return u != nil && u.Status == "await-new-voters" && len(u.All.TargetNonVoters) == 2
	})
	time.Sleep(10 * pilotSettings.ServerStabilizationTime) // longer than a promotion takes
	lead.awaitVoters("vote of the new ones", 5, old...)
	add()
	next[0].awaitVoters("new servers in the places of the old", 6, next...)
	if leader(next) == nil {
		next[0].until("a new leader", func() bool { return leader(next) != nil })
	}
	next[0].until("the end of it", func() bool { u := upgrade(); return u != nil && u.Status == "await-server-removal" })
}

// TestNonVoter: a server that shall not vote follows, and counts for no quorum; one
// that becomes such a server loses its vote.
func TestNonVoter(t *testing.T) { bubble(t, testNonVoter) }

func testNonVoter(t *testing.T) {
	all := startMany(t, 3, server.Config{})
	lead := leader(all)
	if err := lead.set(nil); err != nil {
		t.Fatal(err)
	}
	reader := launchIn(t, lead.region, server.Config{Region: model.DefaultRegion}, t.TempDir())
	reader.tell(func(m *gossip.Meta) { m.NonVoter = true })
	lead.awaitVoters("reader", 4, all...)
	reader.until("the state", func() bool { return reader.store.Snapshot().AutopilotConfig().ModifyIndex > 1 })
	time.Sleep(10 * pilotSettings.ServerStabilizationTime)
	lead.awaitVoters("vote of the reader", 4, all...)
	lead.tell(func(m *gossip.Meta) { m.NonVoter = true })
	rest := slices.DeleteFunc(slices.Clone(all), func(c *cluster) bool { return c == lead })
	rest[0].awaitVoters("hand-over of the leader that shall not vote", 4, rest...)
}

// TestDeadServersAreRemoved: where it lets more of the living fail.
func TestDeadServersAreRemoved(t *testing.T) { bubble(t, testDeadServersAreRemoved) }

func testDeadServersAreRemoved(t *testing.T) {
	removed(t, func(c *cluster) { c.region.fail(c.id, true) })
}

// TestServerBecomesClient: an agent that lives on as a client gives up its seat.
func TestServerBecomesClient(t *testing.T) { bubble(t, testServerBecomesClient) }

func testServerBecomesClient(t *testing.T) {
	removed(t, func(c *cluster) { c.tell(func(m *gossip.Meta) { m.Server = false }) })
}

// removed stops one of four servers, has gossip say what became of it, and waits until it has
// lost its seat.
func removed(t *testing.T, says func(c *cluster)) {
	all := startMany(t, 4, server.Config{})
	lead := leader(all)
	if err := lead.set(nil); err != nil {
		t.Fatal(err)
	}
	i := slices.IndexFunc(all, func(c *cluster) bool { return c != lead })
	all[i].stop()
	says(all[i])
	lead.awaitVoters("removal", 3, slices.Delete(slices.Clone(all), i, i+1)...)
}

// TestGossipIsNotAll: a server that gossip calls failed, and that follows, keeps its seat and
// is healthy; one that gossip calls alive, and that nothing is heard of, is not.
func TestGossipIsNotAll(t *testing.T) { bubble(t, testGossipIsNotAll) }

func testGossipIsNotAll(t *testing.T) {
	all := startMany(t, 5, server.Config{})
	lead := leader(all)
	if err := lead.set(func(a *model.AutopilotConfiguration) { a.LastContactThreshold = time.Second }); err != nil {
		t.Fatal(err)
	}
	healthy := func() bool {
		out, err := msg.AutopilotHealth.Call(context.Background(), lead.call, &msg.StatusRequest{})
		return err == nil && out.Healthy && len(out.Servers) == 5
	}
	lead.until("health", healthy)
	others := slices.DeleteFunc(slices.Clone(all), func(c *cluster) bool { return c == lead })
	for _, c := range others[:2] {
		lead.region.fail(c.id, true)
	}
	time.Sleep(5 * time.Second) // two looks of autopilot's, and more
	if ids, members := lead.voters(); len(ids) != 5 || members != 5 || !healthy() {
		t.Fatalf("%d of %d members vote, healthy %v", len(ids), members, healthy())
	}
	others[3].stop()
	lead.until("the silent one is noticed", func() bool { return !healthy() })
}
