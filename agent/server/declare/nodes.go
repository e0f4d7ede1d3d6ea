package declare

// This file has the row of nodes. A node's agent keeps its pool and labels, and gets new ones before any further instance.

import (
	"cmp"
	"context"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kinds"
	"github.com/steppe-project/steppe/sched/place/class"
)

var nodes = rules[kinds.Node]{
	reads: needs(msg.NodeGet.Needs), writes: needs(msg.ClientMeta.Needs), stays: "an empty block takes its labels away", isAlone: true,
	list: func(s *stage) iter.Seq[kinds.Key] {
		return keysOf(slices.Values(seq.SortedKeys(s.nodeIDs())), func(name string) (string, string, bool) {
			n, err := s.node(name)
			return "", name, err == nil && (len(ownMeta(n.Meta)) > 0 || n.NodePool != model.DefaultNodePool)
		})
	},
	read: func(_ context.Context, s *stage, key kinds.Key) (*kinds.Node, error) {
		n, err := s.node(key.Name)
		if n == nil {
			return nil, err
		}
		return &kinds.Node{Pool: n.NodePool, Meta: ownMeta(n.Meta)}, nil
	},
	complete: func(want, have *kinds.Node) { want.Pool = cmp.Or(want.Pool, have.Pool) },
	write:    writeNode,
}

// ownMeta returns a node's meta without what every node has.
func ownMeta(meta map[string]string) map[string]string {
	own, defaults := maps.Clone(meta), model.DefaultNodeMeta()
	maps.DeleteFunc(own, func(key, value string) bool { return defaults[key] != "" && defaults[key] == value })
	return own
}

// nodeIDsByName lists the nodes of each name. One that is down counts only if none of its name is up, since that has replaced it.
func nodeIDsByName(snap *state.Snapshot) map[string][]string {
	up, down := map[string][]string{}, map[string][]string{}
	for n := range snap.Nodes(everything) {
		if n.Status == model.NodeStatusDown {
			down[n.Name] = append(down[n.Name], n.ID)
		} else {
			up[n.Name] = append(up[n.Name], n.ID)
		}
	}
	for name, ids := range up {
		down[name] = ids
	}
	return down
}

// node returns the node of a name, or nil.
func (s *stage) node(name string) (*model.Node, error) {
	switch ids := s.nodeIDs()[name]; len(ids) {
	case 0:
		return nil, nil
	case 1:
		return s.snapshot().Node(ids[0]), nil
	}
	return nil, conflict("several nodes are named %q: rename one, or remove it with steppe node delete", name)
}

func writeNode(ctx context.Context, s *stage, key kinds.Key, want, _ *kinds.Node) error {
	n, err := s.node(key.Name)
	if n == nil {
		return cmp.Or(err, error(byCommand("no machine of this name has joined: apply the files again once it has")))
	}
	next := *n
	next.NodePool, next.Meta = cmp.Or(want.Pool, n.NodePool), model.DefaultNodeMeta()
	maps.Copy(next.Meta, want.Meta)
	if err := model.CheckNodeMeta(model.MetaChanges(n.Meta, next.Meta)); err != nil {
		return err
	}
	if next.NodePool != n.NodePool {
		if err := s.checkPool(&next); err != nil {
			return err
		}
	}
	return s.propose(ctx, &fsm.LabelNode{Labels: kinds.Labels{NodeID: n.ID, Pool: next.NodePool, Meta: next.Meta}, Class: class.Computed(&next)})
}

// checkPool refuses a node's move to another pool, where it gets the secrets of other jobs.
func (s *stage) checkPool(n *model.Node) error {
	if err := cmp.Or(management(s.who, kinds.Key{}), model.CheckPoolOfNode(n.NodePool)); err != nil {
		return err
	}
	if joined := s.base.Joined(n.ID); joined != nil && joined.Node.Check(n) != nil {
		return conflict("it has joined with a token for the pool %q: join it again with a token for %q", joined.Node.Pool, n.NodePool)
	}
	return nil
}

// changedNodes returns the nodes that get other labels, as they then are.
func (c *change) changedNodes() (list []*model.Node) {
	for _, step := range c.steps {
		if label, is := step.(*fsm.LabelNode); is {
			list = append(list, c.snapshot().Node(label.Labels.NodeID))
		}
	}
	return list
}

// evictions returns the command, if any, with which the leader will move the instances that do not tolerate a node's new taints.
func (c *change) evictions(after *state.Snapshot) ([]fsm.Command, error) {
	var move fsm.TransitionAllocs
	for _, n := range c.changedNodes() {
		for a := range seq.Filter(after.AllocsByNode(n.ID), func(a *model.Allocation) bool { return !a.Terminal() }) {
			evicts := func(taint model.Taint) bool {
				t := a.Job.Group(a.TaskGroup).Toleration(taint)
				return taint.Effect == model.TaintNoExecute && (t == nil || t.EvictAfter > 0)
			}
			if a.Job.Group(a.TaskGroup) != nil && slices.ContainsFunc(n.Taints(), evicts) {
				job := model.NamespacedID{Namespace: a.Namespace, ID: a.JobID}
				move.Transitions = append(move.Transitions, fsm.AllocTransition{ID: a.ID, Transition: model.DesiredTransition{Migrate: new(true)}})
				move.Evals = append(move.Evals, proposal.Eval(proposal.ID("eviction", a.ID), model.TriggerAllocStop, job, a.Job, c.now))
			}
		}
	}
	if len(move.Transitions) == 0 {
		return nil, nil
	}
	cmd, err := fsm.NewCommand(&move)
	return []fsm.Command{cmd}, err
}

// awaitLabels waits until the nodes of the files have stored their labels. Those that are not up get them when they return.
func (c *change) awaitLabels(ctx context.Context) {
	const patience = 10 * time.Second
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	changes := c.cfg.Store.Watch(state.TopicTable(state.TableLabels))
	defer changes.Close()
	for _, n := range c.changedNodes() {
		for n.Status == model.NodeStatusReady && c.cfg.Store.Snapshot().Labels(n.ID) != nil {
			if changes.Wait(ctx) != nil {
				c.result.Unmet = append(c.result.Unmet, "node "+n.Name+": its labels count for placement, but its agent has not confirmed them: see its log")
				break
			}
		}
	}
}
