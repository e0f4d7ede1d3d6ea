package objects

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/apps/releases"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/trash"
)

const (
	// maxReasonBytes limits the reason of a release. A longer one is cut.
	maxReasonBytes = 300
	// The leader looks at the releases every quickLook while one has begun a stage within the last minute, and else every slowLook.
	quickLook = 40 * time.Millisecond
	slowLook  = 200 * time.Millisecond
	// watchLook is the pace for releases that are live and watched.
	watchLook = 250 * time.Millisecond
)

// rehearseRelease is rehearse for a write that may be a release. target is set for a rollback.
func (h *Handlers) rehearseRelease(ctx context.Context, snap *state.Snapshot, r *msg.ObjectsWriteRequest,
	target *apps.Record) (*fsm.WriteObjects, *msg.ObjectsWriteResponse, error) {
	if r.Release == nil {
		return h.rehearse(ctx, snap, r)
	}
	who := rpc.PrincipalOf(ctx)
	c := &releases.Change{Intent: *r.Release, Author: who.Label(), NoBackup: r.NoBackup, Target: target, Base: h.cfg.Base}
	c.Revision = strconv.FormatUint(cmp.Or(h.cfg.Base, snap.Index()), 10)
	c.NoWatch, c.ByAgent = r.NoWatch, who.UndoableOnly()
	c.Reason = strings.ToValidUTF8(c.Reason[:min(len(c.Reason), maxReasonBytes)], "")
	if err := h.catchUp(ctx, c.Namespace, c.App); err != nil {
		return nil, nil, err
	}
	for _, sent := range seq.Select(r.Jobs, func(sent msg.JobRegisterRequest) bool { return sent.Job != nil }) {
		if _, newImage := c.Commands[sent.Job.ID]; !sent.Settled || newImage {
			c.Deployed = append(c.Deployed, sent.Job.ID)
		}
	}
	write, out, err := h.compare(ctx, r, c)
	if err != nil || out.Stale {
		return write, out, err
	}
	sent, renewed := len(r.Jobs), c.Renewed()
	commands, err := c.CommandJobs()
	if err != nil {
		return nil, nil, err
	}
	var notes []string
	if h.cfg.KeepData != nil { // after the commands, which would find the new volumes empty
		if notes, err = h.cfg.KeepData(ctx, c); err != nil {
			return nil, nil, err
		}
	}
	if len(commands) > 0 && len(c.Kept) > 0 && c.MayStopForData() && !r.DryRun {
		return nil, nil, keepFirst{c}
	}
	if len(renewed)+len(commands)+len(c.Kept) > 0 {
		plain := withRenewals(r.Jobs, c, renewed, commands)
		r.Jobs = withKept(plain, c)
		write, out, err = h.compare(ctx, r, c)
		if err != nil && len(c.Kept) > 0 && !c.MayStopForData() { // for example, its author may have no volumes
			r.Jobs, c.Kept, notes = plain, nil, nil
			write, out, err = h.compare(ctx, r, c)
		}
		if err != nil || out.Stale {
			return write, out, c.ExplainKept(err)
		}
		out.Jobs, out.Notes = out.Jobs[len(out.Jobs)-sent:], append(out.Notes, notes...)
	}
	if what := c.Lasting(h.items(ctx)); what != "" {
		return nil, nil, rpc.Irreversible(what)
	}
	if err := c.CheckDatabaseNames(); err != nil {
		return nil, nil, err
	}
	if target == nil { // a rollback names its own losses
		out.Warnings = append(out.Warnings, c.Unmounted()...)
	}
	if !c.Empty() {
		out.Release, write.Steps, err = c.Begin(write.Steps, h.cfg.Now())
	}
	return write, out, err
}

// compare rehearses a write, and shows the change its effect.
func (h *Handlers) compare(ctx context.Context, r *msg.ObjectsWriteRequest, c *releases.Change) (*fsm.WriteObjects, *msg.ObjectsWriteResponse, error) {
	write, out, err := h.rehearse(ctx, h.cfg.Store.Snapshot(), new(*r))
	if err != nil || out.Stale {
		return write, out, err
	}
	before := h.cfg.Store.Snapshot()
	stage, _ := h.stage(before)
	if result, err := stage.apply(ctx, write); err != nil || result.(*fsm.ObjectsResult).Stale {
		return nil, &msg.ObjectsWriteResponse{WriteMeta: out.WriteMeta, Stale: true}, nil
	}
	c.Compare(before, stage.machine.Store().Snapshot())
	return write, out, nil
}

// withRenewals gives the renewed jobs the release's revision. It puts the registrations that it adds first, because the response
// is filled in from the last results.
func withRenewals(sent []msg.JobRegisterRequest, c *releases.Change, renewed, commands []*model.Job) []msg.JobRegisterRequest {
	all := slices.Concat(seq.Map(commands, func(job *model.Job) msg.JobRegisterRequest { return msg.JobRegisterRequest{Job: job, Settled: true} }), sent)
	for _, job := range renewed {
		i := slices.IndexFunc(all, func(r msg.JobRegisterRequest) bool { return r.Job.Namespace == job.Namespace && r.Job.ID == job.ID })
		if i < 0 {
			i, all = 0, slices.Insert(all, 0, replacing(job, c.Before.WithSource(job)))
		}
		all[i].Job = all[i].Job.Copy()
		apps.SetRevision(all[i].Job, c.Revision)
	}
	return all
}

// replacing returns the registration of a version that the leader has derived from a job's present one.
func replacing(now *model.Job, next trash.JobVersion) msg.JobRegisterRequest {
	return msg.JobRegisterRequest{Job: next.Job, Submission: next.Source, Settled: true, EnforceIndex: true, JobModifyIndex: now.JobModifyIndex}
}

// begun returns the release that a write has begun, in its first state.
func (h *Handlers) begun(intent *apps.Intent, result *fsm.ReleaseResult) *apps.Release {
	bare := &apps.Record{Release: apps.Release{Namespace: intent.Namespace, App: intent.App, Number: result.Number}}
	shown := releases.View(cmp.Or(h.cfg.Store.Snapshot().Release(intent.Namespace, intent.App, result.Number), bare))
	shown.Status = result.Status
	return shown
}

// ReleaseTask returns the leader's task that drives releases to their end.
func (h *Handlers) ReleaseTask() loop.Task {
	var due time.Time
	var last *state.Snapshot
	run := func(ctx context.Context) (err error) {
		began, pause := time.Now(), time.Duration(0)
		snap := h.cfg.Store.Snapshot()
		open := slices.AppendSeq(slices.Collect(snap.ActiveReleases()), snap.WatchedReleases())
		isEarly := began.Before(due)
		if isEarly { // a release has changed, and the others wait for their time
			open = changedReleases(last, snap)
		}
		last = snap
		for _, r := range open {
			pause = cmp.Or(pause, slowLook)
			if !r.Status.Active() {
				pause = min(pause, watchLook)
			} else if h.cfg.Now().Sub(time.Unix(0, r.Work.Began)) < time.Minute {
				pause = quickLook
			}
			if len(h.next(ctx, snap, r, "")) > 0 {
				err = errors.Join(err, h.drive(ctx, r))
			}
		}
		h.probes.Start(ctx)
		next := time.Now().Add(max(pause, min(10*time.Since(began), slowLook))) // many releases must not keep a core busy
		switch {
		case pause == 0 && !isEarly:
			due, last = time.Time{}, nil
		case pause > 0 && (!isEarly || next.Before(due)):
			due = next
		}
		return err
	}
	return loop.Task{
		Run: run, Close: h.probes.Close, Tables: []state.Table{state.TableReleases}, Due: func() time.Time { return due },
		Failure: "cannot go on with a release",
	}
}

// changedReleases returns the releases in progress or under watch that differ between two states.
func changedReleases(before, after *state.Snapshot) (changed []*apps.Record) {
	for _, c := range state.Diff(before, after, state.TableReleases) {
		if _, r := state.Rows[apps.Record](&c); r != nil && (r.Status.Active() || r.WatchedUntil != 0) {
			changed = append(changed, r)
		}
	}
	return changed
}

// drive takes the next step of a release. If its namespace's turn is long in coming, it leaves the step to wait by itself, because
// the releases of other namespaces are due too. The next look then meets its error.
func (h *Handlers) drive(ctx context.Context, r *apps.Record) error {
	if _, waits := h.driven.LoadOrStore(r.Namespace, nil); waits {
		return nil
	}
	hasTurn, done := make(chan struct{}), make(chan error, 1)
	go func() {
		snap, end, err := h.begin(ctx, r.Namespace)
		h.driven.Delete(r.Namespace)
		close(hasTurn)
		if err == nil {
			if now := snap.Release(r.Namespace, r.App, r.Number); now != nil && now.Work != nil {
				err = h.advance(ctx, "", h.next(ctx, snap, now, ""))
			}
			end()
		}
		done <- err
	}()
	select {
	case <-hasTurn:
		return <-done
	case <-time.After(watchLook):
		return nil
	}
}

// catchUp takes the next step of an app's release, if one is due. The caller holds the turn lock.
func (h *Handlers) catchUp(ctx context.Context, namespace, app string) error {
	snap := h.cfg.Store.Snapshot()
	for _, r := range snap.Releases(namespace, app) {
		if r.Status.Active() {
			return h.advance(ctx, "", h.next(ctx, snap, r, ""))
		}
	}
	return nil
}

func (h *Handlers) next(ctx context.Context, snap *state.Snapshot, r *apps.Record, cancel string) []fsm.Body {
	return releases.Next(snap, r, h.cfg.Now(), cancel, h.probes, func(commands []fsm.Body) error {
		steps, err := fsm.Steps(commands)
		if err != nil {
			return err
		}
		stage, _ := h.stage(snap)
		if _, err := stage.apply(ctx, &fsm.WriteObjects{Steps: steps}); err != nil {
			return proposal.Conceal(&acl.Principal{}, err) // everybody in the namespace can read a release
		}
		return nil
	})
}

func (h *Handlers) advance(ctx context.Context, requestID string, commands []fsm.Body) error {
	steps, err := fsm.Steps(commands)
	if err == nil && len(steps) > 0 {
		_, err = proposal.Writer{Store: h.cfg.Store, Proposer: h.cfg.Host}.Propose(ctx, requestID, &fsm.WriteObjects{Steps: steps})
	}
	return err
}
