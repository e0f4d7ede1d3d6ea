package kubeapi

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/validate/content"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/agent/kubeapi/translate"
	"github.com/steppe-project/steppe/agent/kubeapi/view"
	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/optional"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/kube"
)

// saveNode writes a node's labels, annotations and taints, which are its meta, and cordons or uncordons it.
func (q *request) saveNode(next, current *corev1.Node) (kinds.Object, error) {
	if q.subresource != "" {
		return nil, translate.Unsupported{{Field: "status", Text: "a node's agent reports its status"}}
	}
	meta, err := nodeMetaChanges(next, current)
	switch {
	case err != nil:
		return nil, err
	case len(meta) > 0 && cmp.Or(next.ResourceVersion, current.ResourceVersion) != current.ResourceVersion:
		return nil, q.conflict("the object has been modified; please apply your changes to the latest version and try again")
	case meta[model.MetaTaints] != nil:
		q.warnOfEarlyTolerations()
	}
	if q.dryRun {
		return next, nil
	}
	id := q.viewOf(q.snap).Node(q.name).ID
	if len(meta) > 0 {
		err = q.setNodeMeta(id, meta)
	}
	if err == nil && next.Spec.Unschedulable != current.Spec.Unschedulable {
		err = q.cordon(id, next.Spec.Unschedulable)
	}
	if err != nil {
		return nil, err
	}
	return q.viewOf(q.snap).Get(q.res, q.viewName())
}

func (q *request) cordon(id string, closed bool) error {
	change := &msg.NodeEligibilityRequest{WriteOptions: q.writeOptions(), NodeID: id, Eligibility: model.NodeEligible}
	if closed {
		change.Eligibility = model.NodeIneligible
	}
	out, err := msg.NodeEligibility.Call(q.ctx, q.cfg.Servers, change)
	if err != nil {
		return err
	}
	return q.reach(out.Index)
}

// nodeMetaChanges returns the keys of a node's meta that a write sets, and with nil those that it removes.
func nodeMetaChanges(next, current *corev1.Node) (map[string]*string, error) {
	for _, key := range []string{corev1.LabelHostname, corev1.LabelOSStable, corev1.LabelArchStable, corev1.LabelTopologyZone, model.MetaTaints} {
		if next.Labels[key] != current.Labels[key] {
			return nil, translate.Unsupported{{Field: "metadata.labels", Text: key + " comes from the node's agent; the zone is its datacenter"}}
		}
	}
	for key, value := range next.Labels {
		if problem := labelProblem(key, value); problem != "" {
			return nil, translate.Unsupported{{Field: "metadata.labels", Text: problem}}
		}
	}
	for _, t := range next.Spec.Taints {
		if problem := labelProblem(t.Key, t.Value); problem != "" || t.Effect != model.TaintNoSchedule && t.Effect != model.TaintNoExecute {
			return nil, translate.Unsupported{{Field: "spec.taints", Text: cmp.Or(problem, "the effect must be NoSchedule or NoExecute")}}
		}
	}
	return model.MetaChanges(view.NodeMeta(current), view.NodeMeta(next)), nil
}

func labelProblem(key, value string) string {
	if problems := append(content.IsLabelKey(key), content.IsLabelValue(value)...); len(problems) > 0 {
		return fmt.Sprintf("%.80q: %s", key, problems[0])
	}
	return ""
}

// setNodeMeta has a node's agent change its meta, and waits until the node has registered with it.
func (q *request) setNodeMeta(id string, changes map[string]*string) error {
	ctx, cancel := context.WithTimeout(q.ctx, catchUpPatience)
	defer cancel()
	w := q.cfg.Store.Watch(state.TopicTable(state.TableNodes))
	defer w.Close()
	if _, err := msg.ClientMeta.Call(ctx, q.cfg.Servers, &msg.NodeMetaRequest{NodeID: id, Meta: changes}); err != nil {
		return model.Errorf(model.CodeOf(err), "a node's agent keeps its labels, annotations and taints: %w", err)
	}
	pending := func(key string) bool {
		value, ok := optional.Value(q.snap.Node(id)).Meta[key]
		return ok != (changes[key] != nil) || value != optional.Value(changes[key])
	}
	for q.snap = q.cfg.Store.Snapshot(); seq.Any(maps.Keys(changes), pending); q.snap = q.cfg.Store.Snapshot() {
		select {
		case <-w.C():
		case <-ctx.Done():
			return apierrors.NewTimeoutError("the node's agent has stored the change, but has not reported it to the servers yet", 0)
		}
	}
	return nil
}

// lacksTolerations reports whether a job was converted without the tolerations of its workload, as in the early form.
func lacksTolerations(snap *state.Snapshot, job *model.Job) bool {
	row := snap.ObjectOfJob(job.Namespace, cmp.Or(job.ParentID, job.ID))
	return row != nil && bytes.Contains(row.Manifest, []byte(`"tolerations":[{`)) && row.Memo[kube.MemoLate] == ""
}

func (q *request) warnOfEarlyTolerations() {
	for job := range q.snap.Jobs(state.Range{}) {
		if job.ParentID == "" && lacksTolerations(q.snap, job) && q.who().May(acl.Namespace, job.Namespace, acl.ReadJob) {
			q.warn("the tolerations of %s/%s count from its next rollout: until then no taint evicts its pods, and every taint keeps new ones away",
				job.Namespace, job.ID)
		}
	}
}

// evictor evicts the instances that do not tolerate a NoExecute taint of their node.
type evictor struct {
	*Front
	// since is when this leader first saw an instance under a taint. next is when to look again.
	since map[tainted]time.Time
	next  time.Time
}

type tainted struct {
	alloc string
	taint model.Taint
}

// TaintTask enforces NoExecute taints. The leader runs it. asRoot gives a context all permissions.
func (f *Front) TaintTask(asRoot func(context.Context) context.Context) loop.Task {
	e := &evictor{Front: f}
	return loop.Task{
		Run: func(ctx context.Context) error { return e.run(asRoot(ctx), time.Now()) }, Due: func() time.Time { return e.next },
		Tables: []state.Table{state.TableNodes}, Failure: "an instance cannot be evicted from a tainted node",
	}
}

func (e *evictor) run(ctx context.Context, now time.Time) error {
	const poll = time.Second // for tolerations that run out or change, while there is such a taint
	c := &collector{Front: e.Front, ctx: ctx, snap: e.cfg.Store.Snapshot()}
	known := e.since
	e.since, e.next = map[tainted]time.Time{}, time.Time{}
	for n := range c.snap.Nodes(state.Range{}) {
		for _, taint := range seq.Select(n.Taints(), func(t model.Taint) bool { return t.Effect == model.TaintNoExecute }) {
			e.next = now.Add(poll)
			for a := range c.snap.AllocsByNode(n.ID) {
				g, key := a.Job.Group(a.TaskGroup), tainted{a.ID, taint}
				if g == nil || a.Terminal() || optional.Value(a.DesiredTransition.Migrate) || lacksTolerations(c.snap, a.Job) {
					continue
				}
				e.since[key] = cmp.Or(known[key], now)
				if t := g.Toleration(taint); t == nil || t.EvictAfter > 0 && now.Sub(e.since[key]) >= t.EvictAfter {
					c.isolate(kube.Key{Namespace: a.Namespace, Kind: "Pod", Name: a.Name}, func() { c.failures = append(c.failures, c.evictAlloc(a)) })
				}
			}
		}
	}
	return errors.Join(c.failures...)
}

// evictAlloc deletes a bare Pod, as Kubernetes does. Any other instance is stopped, and the scheduler replaces it.
func (c *collector) evictAlloc(a *model.Allocation) (err error) {
	if row := c.snap.ObjectOfJob(a.Namespace, a.JobID); row != nil && row.Key.Kind == "Pod" {
		_, err = c.requestFor(row.Key).deleteObject(&metav1.DeleteOptions{Preconditions: metav1.NewUIDPreconditions(row.UID)})
		return err
	}
	_, err = msg.AllocStop.Call(c.ctx, c.cfg.Servers, &msg.AllocStopRequest{AllocID: a.ID})
	return err
}
