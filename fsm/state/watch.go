package state

import (
	"context"
	"sync"

	"github.com/steppe-project/steppe/model"
)

// topicKind numbers the kinds of topics.
type topicKind uint8

const (
	topicTable topicKind = iota
	topicKey
	topicJobVersions
	topicJobAllocs
	topicNodeAllocs
	topicEvalAllocs
	topicDeployAllocs
	topicJobEvals
	topicJobDeploys
	topicService
	topicKinds // the number of kinds
)

// Topic is something that can be watched. Make one with the Topic functions.
type Topic struct {
	kind topicKind
	a, b string
}

// TopicTable returns a topic that fires when any row of a table changes.
func TopicTable(t Table) Topic { return Topic{topicTable, string(t), ""} }

// TopicKey returns a topic that fires when one row of a table is created, changed or deleted. See Change for the
// form of key.
func TopicKey(t Table, key string) Topic { return Topic{topicKey, string(t), key} }

// TopicJob returns a topic that fires when the current version of a job changes, including its status.
func TopicJob(namespace, id string) Topic { return TopicKey(TableJobs, JobKey(namespace, id)) }

// TopicJobVersions returns a topic that fires when any stored version of a job changes.
func TopicJobVersions(namespace, id string) Topic { return Topic{topicJobVersions, namespace, id} }

// TopicJobAllocs returns a topic that fires when any allocation of a job changes.
func TopicJobAllocs(namespace, id string) Topic { return Topic{topicJobAllocs, namespace, id} }

// TopicNodeAllocs returns a topic that fires when any allocation of a node changes.
func TopicNodeAllocs(id string) Topic { return Topic{topicNodeAllocs, id, ""} }

// TopicEvalAllocs returns a topic that fires when any allocation that an evaluation placed changes.
func TopicEvalAllocs(id string) Topic { return Topic{topicEvalAllocs, id, ""} }

// TopicDeploymentAllocs returns a topic that fires when any allocation of a deployment changes.
func TopicDeploymentAllocs(id string) Topic { return Topic{topicDeployAllocs, id, ""} }

// TopicJobEvals returns a topic that fires when any evaluation of a job changes.
func TopicJobEvals(namespace, id string) Topic { return Topic{topicJobEvals, namespace, id} }

// TopicJobDeployments returns a topic that fires when any deployment of a job changes.
func TopicJobDeployments(namespace, id string) Topic { return Topic{topicJobDeploys, namespace, id} }

// TopicService returns a topic that fires when any registration of a service changes.
func TopicService(namespace, name string) Topic { return Topic{topicService, namespace, name} }

// Watch signals that a topic has changed. Create it before reading the state:
//
//	w := store.Watch(state.TopicJobAllocs(ns, id))
//	defer w.Close()
//	for {
//		snap := store.Snapshot()
//		... read; return when there is something to return
//		if err := w.Wait(ctx); err != nil { return err }
//	}
//
// That way no change between reading and waiting is missed. It wakes at least once for any number of changes since
// the last Wait, and also after a restore.
type Watch struct {
	hub    *watches
	topics []Topic
	ch     chan struct{}
}

// watches is the registry of watches by topic.
type watches struct {
	mu     sync.Mutex
	topics map[Topic]map[*Watch]struct{}
	kinds  [topicKinds]int // registrations by kind, to skip kinds that nobody watches
}

func (h *watches) init() { h.topics = make(map[Topic]map[*Watch]struct{}) }

// Watch watches one or more topics. The caller must close the result.
func (s *Store) Watch(topics ...Topic) *Watch {
	w := &Watch{hub: &s.watches, topics: topics, ch: make(chan struct{}, 1)}
	h := w.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, t := range topics {
		set := h.topics[t]
		if set == nil {
			set = make(map[*Watch]struct{}, 1)
			h.topics[t] = set
		}
		set[w] = struct{}{}
		h.kinds[t.kind]++
	}
	return w
}

// C returns a channel that delivers a value if a topic has changed since the last receive.
func (w *Watch) C() <-chan struct{} { return w.ch }

// Wait returns nil when a topic has changed since the Watch was made or Wait
// last returned, or ctx's error.
func (w *Watch) Wait(ctx context.Context) error {
	select {
	case <-w.ch:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Close ends the watch. It may be called more than once.
func (w *Watch) Close() {
	h := w.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, t := range w.topics {
		set := h.topics[t]
		if _, ok := set[w]; !ok {
			continue
		}
		delete(set, w)
		h.kinds[t.kind]--
		if len(set) == 0 {
			delete(h.topics, t)
		}
	}
	w.topics = nil
}

// wake signals the watches that the changes concern.
func (h *watches) wake(changes []Change) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.topics) == 0 {
		return
	}
	last := Table("")
	for i := range changes {
		c := &changes[i]
		if c.Table != last { // changes to the same table are usually consecutive
			last = c.Table
			h.signal(topicTable, string(c.Table), "")
		}
		h.signal(topicKey, string(c.Table), c.Key)
		if c.After != nil {
			h.wakeRow(c.Table, c.After)
		}
		if c.Before != nil {
			h.wakeRow(c.Table, c.Before)
		}
	}
}

// wakeRow signals the topics that a row belongs to.
func (h *watches) wakeRow(t Table, row any) {
	switch row := row.(type) {
	case *model.Allocation:
		h.signal(topicJobAllocs, row.Namespace, row.JobID)
		h.signal(topicNodeAllocs, row.NodeID, "")
		h.signal(topicEvalAllocs, row.EvalID, "")
		h.signal(topicDeployAllocs, row.DeploymentID, "")
	case *model.ServiceRegistration:
		h.signal(topicService, row.Namespace, row.ServiceName)
	case *model.Evaluation:
		h.signal(topicJobEvals, row.Namespace, row.JobID)
	case *model.Deployment:
		h.signal(topicJobDeploys, row.Namespace, row.JobID)
	case *model.Job:
		if t == TableJobVersions {
			h.signal(topicJobVersions, row.Namespace, row.ID)
		}
	}
}

// wakeAll signals every watch: the whole state was replaced.
func (h *watches) wakeAll() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, set := range h.topics {
		for w := range set {
			w.signal()
		}
	}
}

func (h *watches) signal(kind topicKind, a, b string) {
	if h.kinds[kind] == 0 {
		return
	}
	for w := range h.topics[Topic{kind, a, b}] {
		w.signal()
	}
}

func (w *Watch) signal() {
	select {
	case w.ch <- struct{}{}:
	default:
	}
}
