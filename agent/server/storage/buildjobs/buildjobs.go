// Package buildjobs runs each build of an image as a batch job, and records its outcome.
//
// Invariants:
//   - The job is admitted with its author's rights, and only that version of it gets a node's help.
//   - A new leader goes on with the builds in the state. It never sees a Dockerfile, a context or a build's secrets.
//   - The job of a build that has ended is purged. Its allocation keeps the log until it is collected.
package buildjobs

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/agent/server/storage/imagestore"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/keylock"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/builds"
	"github.com/steppe-project/steppe/model/standing"
)

const (
	// maxDuration includes the wait for a node.
	maxDuration = 2 * time.Hour
	maxReason   = 1000
	// leastPause bounds the work of following builds in a cluster whose allocations change all the time.
	leastPause = 10 * time.Millisecond
)

// Handlers answers the calls about builds. All exported fields are required.
type Handlers struct {
	Store  *state.Store
	Host   loop.Host
	Images *imagestore.Store
	// Admit registers a job with the rights of the context's principal.
	Admit func(context.Context, *msg.JobRegisterRequest) (*msg.JobRegisterResponse, error)
	// Login finds the cluster's login for the registry of an image.
	Login func(ctx context.Context, image string) (*msg.RegistryLogin, error)
	Now   func() time.Time
	// Servers returns a new list of the servers' IP addresses.
	Servers func() []string

	starting keylock.Set[string] // by namespace
}

// Register adds the handlers to srv.
func (h *Handlers) Register(srv *rpc.Server) {
	rpc.Handle(srv, msg.BuildStart, h.Start)
	rpc.Handle(srv, msg.BuildCancel, h.cancel)
	rpc.Handle(srv, msg.BuildBegin, h.begin)
	rpc.Handle(srv, msg.BuildBase, h.base)
	rpc.Handle(srv, msg.BuildFinish, h.finish)
}

func (h *Handlers) current(ctx context.Context) (*state.Snapshot, error) {
	_, err := h.Host.ReadIndex(ctx)
	return h.Store.Snapshot(), err
}

func (h *Handlers) propose(ctx context.Context, body fsm.Body) error {
	_, err := proposal.Writer{Store: h.Store, Proposer: h.Host}.Propose(ctx, "", body)
	return err
}

// put records a build's status, and purges its job if that is final.
func (h *Handlers) put(ctx context.Context, b builds.Build, status, reason string) (*msg.BuildResponse, error) {
	b.Status = status
	b.Reason = alert.Line(reason, maxReason)
	if err := h.propose(ctx, &fsm.PutBuild{Build: b}); err != nil {
		return nil, err
	}
	if b.Ended() {
		_ = h.purge(ctx, &b) // follow tries again, and reports a failure
	}
	return &msg.BuildResponse{Build: cmp.Or(h.Store.Snapshot().Build(b.Namespace, b.ID), &b)}, nil
}

// purge removes a build's job, but not a user's later job of the same name.
func (h *Handlers) purge(ctx context.Context, b *builds.Build) error {
	job := h.Store.Snapshot().Job(b.Namespace, b.JobID())
	if job == nil || job.CreateIndex != b.JobIndex {
		return nil
	}
	eval := proposal.Eval(proposal.RandomID(), model.TriggerJobDeregister, model.NamespacedID{Namespace: job.Namespace, ID: job.ID}, job, h.Now())
	return h.propose(ctx, &fsm.DeregisterJob{Namespace: job.Namespace, ID: job.ID, Purge: true, Forever: true, Eval: eval})
}

func (h *Handlers) cancel(ctx context.Context, r *msg.NameRequest) (*msg.BuildResponse, error) {
	snap, err := h.current(ctx)
	if err != nil {
		return nil, err
	}
	b := snap.Build(r.RequestNamespace(), r.Name)
	if b == nil {
		return nil, model.Errorf(model.CodeNotFound, "there is no build %.100q: see steppe build list", r.Name)
	}
	return h.put(ctx, *b, builds.Cancelled, "it was cancelled by "+cmp.Or(rpc.PrincipalOf(ctx).Name, "a user"))
}

// LeaderTask returns the task that follows the jobs of builds.
func (h *Handlers) LeaderTask() loop.Task {
	return loop.Task{Run: h.follow, Tables: []state.Table{state.TableBuilds}, Failure: "cannot record the progress of a build"}
}

// follow watches jobs and allocations only while there is a build.
func (h *Handlers) follow(ctx context.Context) error {
	w := h.Store.Watch(state.TopicTable(state.TableBuilds), state.TopicTable(state.TableAllocs), state.TopicTable(state.TableEvals))
	defer w.Close()
	for {
		snap, active := h.Store.Snapshot(), false
		for b := range snap.Builds(state.Range{}) {
			active = active || !b.Ended()
			// A conflict or a missing job means that a handler was faster.
			if err := h.advance(ctx, snap, b); err != nil && !slices.Contains([]model.Code{model.CodeConflict, model.CodeNotFound}, model.CodeOf(err)) {
				return err
			}
		}
		if !active || !wake.Sleep(ctx, leastPause) {
			return nil
		}
		select {
		case <-w.C():
		case <-time.After(time.Minute):
		case <-ctx.Done():
		}
	}
}

func (h *Handlers) advance(ctx context.Context, snap *state.Snapshot, b *builds.Build) (err error) {
	if b.Ended() {
		return h.purge(ctx, b)
	}
	next := *b
	var first *model.Allocation // a replacement would wait for an upload that never comes
	for a := range snap.AllocsByJob(b.Namespace, b.JobID()) {
		if first == nil || a.CreateIndex < first.CreateIndex {
			first = a
		}
	}
	if first != nil {
		next.AllocID, next.NodeID, next.NodeName = first.ID, first.NodeID, first.NodeName
		if n := snap.Node(first.NodeID); n != nil {
			next.Arch = n.Attributes[attrArch]
		}
	}
	if status, reason := statusOf(snap, b, first, h.Now()); status != b.Status || alert.Line(reason, maxReason) != b.Reason {
		_, err = h.put(ctx, next, status, reason)
	}
	return err
}

// statusOf derives the status of a build that has no result from its job, and from its allocation if it has one.
func statusOf(snap *state.Snapshot, b *builds.Build, a *model.Allocation, now time.Time) (status, reason string) {
	switch job := snap.Job(b.Namespace, b.JobID()); {
	case job == nil || job.JobModifyIndex != b.JobIndex:
		return builds.Cancelled, "its job was stopped or changed"
	case now.Sub(time.Unix(0, b.CreateTime)) > maxDuration:
		return builds.Failed, fmt.Sprintf("it has not ended within %.0f hours. %s", maxDuration.Hours(), b.Reason)
	case a == nil:
		for e := range snap.BlockedEvals(b.Namespace, b.JobID()) {
			if m := e.FailedTGAllocs[builds.Task]; m != nil {
				reason = fmt.Sprintf("Waiting for a node with %d MB of memory. %s", b.MemoryMB, strings.Join(standing.PlacementReasons(m), " "))
			}
		}
		return builds.Pending, reason
	case a.Terminal() || a.ClientStatus == model.ClientUnknown:
		crash := standing.LastCrash(cmp.Or(a.TaskStates[builds.Task], &model.TaskState{}))
		return builds.Failed, fmt.Sprintf("its task on node %s has ended: %s",
			a.NodeName, cmp.Or(a.DesiredDescription, crash, a.ClientDescription, a.ClientStatus))
	case a.ClientStatus == model.ClientRunning:
		return builds.Running, ""
	}
	return b.Status, b.Reason
}
