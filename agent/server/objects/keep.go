package objects

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/apps/releases"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

// This file adds to a release the volumes for the data that its instances have outside of any.

// withKept mounts the release's new volumes. A file's job is replaced by its admitted version, which has its other settings too.
func withKept(all []msg.JobRegisterRequest, c *releases.Change) []msg.JobRegisterRequest {
	all = slices.Clone(all)
	for i, r := range all {
		admitted := c.After.Job(r.Job.Namespace, r.Job.ID)
		if admitted == nil {
			continue
		}
		if job := c.WithKept(admitted); job != admitted {
			if r.Job.Meta[apps.MetaRevision] == c.Revision {
				apps.SetRevision(job, c.Revision)
			}
			all[i].Job, all[i].Settled = job, true
		}
	}
	return all
}

// keepFirst is the error of a rehearsal whose release commands need the data that the release would only move after them.
type keepFirst struct{ *releases.Change }

func (k keepFirst) Error() string {
	return fmt.Sprintf("%s has data outside of its volumes, which its release command would not find: try again", k.App)
}

// writeKeeping is derive. If a release command needs it, a release of the present code first moves the app's data into volumes.
func (h *Handlers) writeKeeping(ctx context.Context, r *msg.ObjectsWriteRequest) (*msg.ObjectsWriteResponse, error) {
	out, err := h.derive(ctx, r)
	first, isNeeded := errors.AsType[keepFirst](err)
	if !isNeeded {
		return out, err
	}
	if h.cfg.Base != 0 { // nothing runs on a fork
		return nil, model.Errorf(model.CodeConflict, "%s has data outside of its volumes, which its release command would not find. "+
			"First release it without a new image, which moves the data: see steppe app files %[1]s", first.App)
	}
	moved, err := h.route(ctx, first.write())
	if err != nil || moved.Stale || moved.Release == nil {
		return moved, err
	}
	if err := h.awaitEnd(ctx, moved.Release); err != nil { // its volumes stay even if it fails
		return nil, err
	}
	if !r.Plan { // its jobs are edited copies of those without the volumes
		return &msg.ObjectsWriteResponse{WriteMeta: moved.WriteMeta, Stale: true}, nil
	}
	again := *r
	again.Jobs = seq.Map(r.Jobs, func(part msg.JobRegisterRequest) msg.JobRegisterRequest { return h.following(first.Change, part) })
	if out, err = h.derive(ctx, &again); err == nil {
		out.Notes = append(moved.Notes, out.Notes...)
	}
	return out, err
}

// write returns the release that only replaces the instances with data.
func (k keepFirst) write() *msg.ObjectsWriteRequest {
	r := &msg.ObjectsWriteRequest{Release: &apps.Intent{Namespace: k.Namespace, App: k.App, Reason: "data moved into volumes", Guarded: true}}
	r.Namespace = k.Namespace
	for _, id := range slices.Compact(seq.Map(k.Kept, func(kept releases.Kept) string { return kept.Job })) {
		job := k.Before.Job(k.Namespace, id)
		part := replacing(job, k.Before.WithSource(job))
		part.Job = part.Job.Copy()
		apps.SetRevision(part.Job, strconv.FormatUint(k.Before.Index(), 10))
		r.Jobs = append(r.Jobs, part)
	}
	return r
}

// following has the registration of a file replace the version that has got volumes, if it was to replace the one before.
func (h *Handlers) following(c *releases.Change, part msg.JobRegisterRequest) msg.JobRegisterRequest {
	hasVolumes := func(k releases.Kept) bool {
		return part.Job != nil && part.Job.Namespace == c.Namespace && k.Job == part.Job.ID
	}
	if !slices.ContainsFunc(c.Kept, hasVolumes) || part.JobModifyIndex != c.Before.Job(c.Namespace, part.Job.ID).JobModifyIndex {
		return part
	}
	if now := h.cfg.Store.Snapshot().Job(c.Namespace, part.Job.ID); now != nil {
		part.JobModifyIndex = now.JobModifyIndex
	}
	return part
}

func (h *Handlers) awaitEnd(ctx context.Context, r *apps.Release) error {
	for wake.Sleep(ctx, quickLook) {
		if now := h.cfg.Store.Snapshot().Release(r.Namespace, r.App, r.Number); now == nil || !now.Status.Active() {
			return nil
		}
	}
	return model.Errorf(model.CodeConflict, "v%d first moves the data of %s into volumes: repeat this change when that has ended", r.Number, r.App)
}
