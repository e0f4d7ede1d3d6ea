package whatif

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/dustin/go-humanize/english"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/insight"
)

// maxMoments bounds the entries in an answer's timeline.
const maxMoments = 50

// timeline records what happens during a simulation. Its durations count from the simulation's start.
type timeline struct {
	sub     *state.Subscription
	taken   map[string]time.Duration // when each allocation's placement, update or stop was planned
	touched map[model.NamespacedID]bool
	waits   map[string]time.Duration                                  // for each evaluation trigger, when such an evaluation last changed something
	last    time.Duration                                             // when anything last changed
	moments map[insight.Moment]int                                    // the number of nodes affected by each event
	broken  map[groupKey]bool                                         // groups whose disruption budget is violated
	lacks   map[model.NamespacedID]map[string]*model.AllocationMetric // each job's failed placements in its last plan, by group
	failed  map[model.NamespacedID]map[string]*model.AllocationMetric // the value of lacks when the job's deployment failed
	held    bool                                                      // the mass-loss brake delayed marking the lost nodes as down
	hurried bool                                                      // the mass-loss brake would have engaged, but was skipped to save time
	down    time.Duration                                             // when the last lost node was marked down
	first   time.Duration                                             // when the first lost node was marked down
	drained time.Duration                                             // when the last drain was complete
}

func (c *timeline) open(s *simulation) {
	c.taken, c.touched = make(map[string]time.Duration), make(map[model.NamespacedID]bool)
	c.broken = make(map[groupKey]bool)
	c.lacks, c.failed = make(map[model.NamespacedID]map[string]*model.AllocationMetric), make(map[model.NamespacedID]map[string]*model.AllocationMetric)
	c.waits, c.moments = make(map[string]time.Duration), make(map[insight.Moment]int)
	_, c.sub = s.w.Store.Subscribe(state.TableNodes, state.TableDeployments)
}

func (c *timeline) close() {
	if c.sub != nil {
		c.sub.Close()
	}
}

// decided records the placements, updates, stops and failures of a plan.
func (c *timeline) decided(s *simulation, e *model.Evaluation, plan *model.Plan) {
	now := s.now()
	effects := 0
	for _, g := range plan.Groups {
		for _, p := range g.Placements {
			c.taken[p.ID] = now
		}
		for _, u := range g.InPlace {
			c.taken[u.ID] = now
		}
		effects += len(g.Placements) + len(g.InPlace)
	}
	for _, stop := range plan.Stops {
		if !stop.KeepDesired {
			c.taken[stop.ID] = now
			effects++
		}
	}
	c.lacks[model.NamespacedID{Namespace: plan.Namespace, ID: plan.JobID}] = plan.Eval.FailedTGAllocs
	if effects > 0 || len(plan.Eval.FailedTGAllocs) > 0 {
		c.touched[model.NamespacedID{Namespace: plan.Namespace, ID: plan.JobID}] = true
	}
	if effects > 0 {
		c.waits[e.TriggeredBy], c.last = now, now
	}
}

// fails records a deployment that has just failed. It also saves the deployment's failed placements, because from now on no
// blocked evaluation records them.
func (c *timeline) fails(s *simulation, before, after *model.Deployment) {
	if after == nil || after.Status != model.DeploymentFailed || before != nil && before.Status == after.Status {
		return
	}
	id := model.NamespacedID{Namespace: after.Namespace, ID: after.JobID}
	if s.before.Snapshot.Deployment(after.ID) != nil && len(blockedGroups(s.before, id)) > 0 {
		return // already blocked before the simulated change, so not a result of it
	}
	c.touched[id], c.failed[id] = true, c.lacks[id]
	s.answer.Warnings = append(s.answer.Warnings, fmt.Sprintf("the deployment of version %d of job %q fails after %s: %s",
		after.JobVersion, after.JobID, s.now().Round(time.Second), after.StatusDescription))
}

// follow records new changes of nodes and deployments.
func (c *timeline) follow(s *simulation) error {
	changes, err := pollChanges(c.sub)
	now := s.now()
	for i := range changes {
		if changes[i].Table == state.TableDeployments {
			before, after := state.Rows[model.Deployment](&changes[i])
			c.fails(s, before, after)
			continue
		}
		before, after := state.Rows[model.Node](&changes[i])
		if before == nil || after == nil {
			continue
		}
		what := ""
		switch {
		case before.Status != after.Status && after.Status == model.NodeStatusDisconnected:
			what, c.held = "held by the brake", true
		case before.Status != after.Status && after.Status == model.NodeStatusDown:
			what = "given up"
			c.down = now
			c.first = cmp.Or(c.first, now)
		case before.DrainStrategy != nil && after.DrainStrategy == nil:
			what = "drained"
			c.drained = now
		default:
			continue
		}
		c.last = now
		c.moments[insight.Moment{At: now, What: what}]++
	}
	return err
}

// course writes the timeline, the total duration and its causes into the answer.
func (c *timeline) course(s *simulation) {
	a := s.answer
	for m, n := range c.moments {
		a.Moments = append(a.Moments, &insight.Moment{At: m.At, What: fmt.Sprintf("%s: %s", english.Plural(n, "node", ""), m.What)})
	}
	slices.SortFunc(a.Moments, func(x, y *insight.Moment) int { return cmp.Or(cmp.Compare(x.At, y.At), cmp.Compare(x.What, y.What)) })
	a.Moments = a.Moments[:min(len(a.Moments), maxMoments)]
	a.Lasts = c.last
	if len(c.taken) > 0 {
		a.Lasts += StartTime // the last placement still has to start
	}
	c.brake(s)
	if c.down > 0 {
		a.MadeOf = append(a.MadeOf, fmt.Sprintf("%s until the leases of lost nodes are over and the first is given up", c.first.Round(time.Millisecond)))
	}
	if a.Brake != nil && a.Brake.Engages {
		a.MadeOf = append(a.MadeOf, c.brakeText(a.Brake))
	}
	if c.drained > 0 {
		a.MadeOf = append(a.MadeOf, fmt.Sprintf("%s until the last drain is complete, a few of a group at a time as its migrate block says",
			c.drained.Round(time.Millisecond)))
	}
	for _, w := range []struct{ trigger, text string }{
		{model.TriggerRollingUpdate, "replacing the last instances of an older version, a few at a time as the update block says"},
		{model.TriggerRetryFailed, "the end of the delays of failed or lost instances, as their reschedule and disconnect blocks say"},
		{model.TriggerOrdinal, "what stateful instances wait for: the start, the health and the end of others, one after the other"},
		{model.TriggerQueuedAllocs, "the last room that became free for what waited"},
	} {
		if at := c.waits[w.trigger]; at > 0 {
			a.MadeOf = append(a.MadeOf, fmt.Sprintf("%s until %s", at.Round(time.Millisecond), w.text))
		}
	}
	a.MadeOf = append(a.MadeOf, fmt.Sprintf("%s for an instance to start and %s for one to end: assumed", StartTime, StopTime))
}

// brakeOf returns the settings of the mass-loss brake, which delays rescheduling when many nodes vanish at once, and the node
// counts that decide whether it engages. It returns nil if no node is lost.
func brakeOf(s *simulation) *insight.BrakeWord {
	if len(s.answer.Lost) == 0 {
		return nil
	}
	set := model.BrakeSettings(s.before.Snapshot.SchedulerConfig().MassLoss)
	b := &insight.BrakeWord{Threshold: set.Threshold, MinNodes: set.MinNodes, Rate: set.Rate, Nodes: len(s.answer.Added)}
	for _, n := range s.before.AllNodes() {
		if n.Status == model.NodeStatusDown {
			continue
		}
		b.Nodes++
		if s.dead[n.ID] {
			b.Vanished++
		}
	}
	return b
}

// brake records in the answer whether rescheduling is delayed because many nodes were lost at once (the mass-loss brake), and for how long.
func (c *timeline) brake(s *simulation) {
	b := brakeOf(s)
	switch {
	case b == nil:
	case c.hurried:
		b.Engages, b.Lasts = true, c.first+time.Duration(b.Vanished)*time.Minute/time.Duration(b.Rate)
		s.answer.Lasts += b.Lasts
	case c.held:
		b.Engages, b.Lasts = true, c.down
	}
	s.answer.Brake = b
}

func (c *timeline) brakeText(b *insight.BrakeWord) string {
	if b.Rate < 0 {
		return "for ever: the brake engages, and its rate lets no node be given up before it is released (steppe operator brake release)"
	}
	return fmt.Sprintf("%s until the last lost node is given up: the brake engages (%d of %d nodes vanish together) and gives up %d a minute; "+
		"steppe operator brake release ends it",
		b.Lasts.Round(time.Second), b.Vanished, b.Nodes, b.Rate)
}
