package fsm

import (
	"cmp"
	"maps"
	"slices"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/images"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/trash"
)

// PutRelease records a release or its progress, and drops the app's oldest releases. It is a step of WriteObjects, so that it is
// applied together with the jobs. It fails with conflict unless IfIndex is the record's ModifyIndex, or 0 for a new record.
// Value: *ReleaseResult.
type PutRelease struct {
	Release apps.Release
	IfIndex uint64
	// Work is nil to keep the stored one.
	Work *apps.Work `msg:",omitempty"`
	// Capture copies the jobs of the release's parts, and the variables at Paths, from the state into the record.
	Capture bool     `msg:",omitempty"`
	Paths   []string `msg:",omitempty"`
	// Backup has the IDs of volumes of which the leader is to make a backup now.
	Backup []string `msg:",omitempty"`
	// Past has Capture copy the versions that the parts name, instead of the present ones.
	Past bool `msg:",omitempty"`
}

// ReleaseResult is the result of PutRelease.
type ReleaseResult struct {
	Number int
	Status apps.Status
}

func (c *PutRelease) apply(x *tx) (result, error) {
	next := *cmp.Or(x.Release(c.Release.Namespace, c.Release.App, c.Release.Number), &apps.Record{})
	if next.ModifyIndex != c.IfIndex {
		return nil, changedMeanwhile("the release")
	}
	next.Release, next.Work, next.ModifyIndex = c.Release, cmp.Or(c.Work, next.Work), x.index
	if c.IfIndex == 0 {
		if err := CheckDataIsFree(&x.Snapshot, &next); err != nil {
			return nil, err
		}
	}
	if !next.Status.Active() {
		next.EndTime = cmp.Or(next.EndTime, x.time)
	}
	if !next.Status.Active() && next.WatchedUntil == 0 {
		next.Work = nil
	} else if next.Work == nil {
		return nil, model.Errorf(model.CodeInvalid, "a release that is in progress needs its work")
	}
	if c.Capture {
		x.capture(&next, c.Paths, c.Past)
	}
	for _, part := range next.Parts {
		for _, digest := range slices.Sorted(maps.Values(part.Images)) {
			if x.ImageIn(next.Namespace, digest) != nil && !slices.Contains(next.Loaded, digest) {
				next.Loaded = append(slices.Clip(next.Loaded), digest)
			}
		}
	}
	if next.Failure == "" && next.Status != apps.Replaced {
		x.pinReleasedImages(&next)
	}
	x.putRelease(next)
	x.wantBackups(c.Backup)
	x.dropOldReleases(x.Releases(next.Namespace, next.App))
	return &ReleaseResult{Number: next.Number, Status: next.Status}, nil
}

func (x *tx) putRelease(r apps.Record) {
	encoded, _ := r.MarshalMsg(nil) // encoding stored rows cannot fail
	r.Bytes, r.ModifyIndex = len(encoded), x.index
	x.Put(&r)
}

func (x *tx) capture(r *apps.Record, paths []string, past bool) {
	r.Jobs, r.Variables, r.Policies = nil, nil, nil
	r.HasPolicies = !past && x.follows(releasesKeepPolicies)
	for i, part := range r.Parts {
		job := x.Job(r.Namespace, part.Job)
		if past {
			job = x.JobVersion(r.Namespace, part.Job, part.Version)
		}
		if job != nil {
			r.Parts[i].Version = job.Version
			r.Jobs = append(r.Jobs, x.WithSource(job))
		}
		if p := x.NetworkPolicy(r.Namespace, policy.ServicePrefix+part.Job); p != nil && r.HasPolicies {
			r.Policies = append(r.Policies, *p)
		}
	}
	for _, path := range paths {
		if v := x.Variable(r.Namespace, path); v != nil {
			r.Variables = append(r.Variables, &model.SealedVariable{Variable: v.Variable, KeyID: v.KeyID, Data: v.Data})
		}
	}
}

// pinReleasedImages gives the job versions that this entry has written the release's loaded images, even if their names have moved on.
func (x *tx) pinReleasedImages(r *apps.Record) {
	for _, change := range slices.Clone(x.Changes()) {
		job, ok := change.After.(*model.Job)
		if !ok || change.Table != state.TableJobVersions || job.Namespace != r.Namespace || job.JobModifyIndex != x.index {
			continue
		}
		digests := r.Digests(cmp.Or(job.Principal(), job.ID))
		for _, name := range seq.SortedKeys(digests) {
			img := cmp.Or(x.ImageIn(r.Namespace, digests[name]), &images.Image{})
			i := slices.IndexFunc(img.Names, func(n images.Name) bool { return n.Ref == images.Canonical(name) })
			if i >= 0 && images.Resolve(x.Images(), img.Names[i].Ref, job, img.Names[i].Arch) != img {
				x.pinImage(*img, img.Names[i], job)
			}
		}
	}
}

func (x *tx) dropOldReleases(history []*apps.Record) {
	var dropped []*apps.Record
	size, anchor := 0, beforeAgents(history)
	for i, r := range slices.Backward(history) {
		size += r.Bytes
		if newer := len(history) - 1 - i; r.Status != apps.Live && r != anchor && newer >= 2 && (newer >= apps.MaxReleases || size > apps.MaxHistoryBytes) {
			x.Delete(r)
			if anchor != nil && r.Number > anchor.Number {
				dropped = slices.Insert(dropped, 0, r)
			}
		}
	}
	if len(dropped) == 0 {
		return
	}
	// A variable is first recorded just before it changes, so a dropped release may have had the only copy of the anchor's value.
	values := apps.FirstValues(slices.Insert(dropped, 0, anchor))
	if len(values) > len(anchor.Variables) {
		next := *anchor
		next.Variables = seq.Map(seq.SortedKeys(values), func(path string) *model.SealedVariable { return values[path] })
		x.putRelease(next)
	}
}

// beforeAgents returns the last release of a person that was live, if agents have made releases since. A rollback to it undoes theirs.
func beforeAgents(history []*apps.Record) *apps.Record {
	followed := false
	for _, r := range slices.Backward(history) {
		if r.WasLive() && !r.ByAgent && followed {
			return r
		} else if r.WasLive() && !r.ByAgent {
			break
		}
		followed = followed || r.ByAgent
	}
	return nil
}

// dropOutlivedReleases lets the releases of an app follow its jobs into the trash, and out of it.
func (x *tx) dropOutlivedReleases(changes []state.Change) {
	for _, c := range changes {
		switch was := c.Before.(type) {
		case *model.Job:
			if now, _ := c.After.(*model.Job); c.Table == state.TableJobs && (now == nil || apps.NameOf(now) != apps.NameOf(was)) {
				x.dropUnusedReleases(was.Namespace, apps.NameOf(was), was.Principal() != "")
			}
		case *trash.Item:
			if c.After == nil && len(was.Jobs) > 0 {
				x.settleTrashedReleases(was.Namespace, apps.NameOf(was.Jobs[0].Job), was)
			}
		case *apps.Record:
			if now, _ := c.After.(*apps.Record); now != nil && was.Status.Active() && now.Failure != "" {
				x.dropUnusedReleases(was.Namespace, was.App, true)
			}
		}
	}
}

// dropUnusedReleases trashes an app's releases unless it has a job. With derived, the job of a release command counts, because
// a first release has no other until that has succeeded.
func (x *tx) dropUnusedReleases(namespace, app string, derived bool) {
	belongs := func(job *model.Job) bool { return derived || job.Principal() == "" }
	history := x.Releases(namespace, app)
	if len(history) == 0 || seq.Any(x.JobsOfApp(namespace, app), belongs) {
		return
	}
	x.moveReleases(history, x.index)
	x.settleTrashedReleases(namespace, app, nil)
}

// settleTrashedReleases brings back a deleted app's releases if the item that has left the trash, which may be nil, was undone.
// Otherwise it erases them with the last of the app's jobs. Each deleted app of the name has its own releases.
func (x *tx) settleTrashedReleases(namespace, app string, left *trash.Item) {
	undone := left != nil && cmp.Or(x.Job(namespace, left.Name), &model.Job{}).CreateIndex == x.index
	var earlier uint64 // when the app before this one was deleted
	for rest := x.TrashedReleases(namespace, app); len(rest) > 0; {
		deleted := rest[0].Deleted
		history := seq.Select(rest, func(r *apps.Record) bool { return r.Deleted == deleted })
		belongs := func(item *trash.Item) bool { // a later app of the name may be another team's
			return len(item.Jobs) > 0 && apps.NameOf(item.Jobs[0].Job) == app && earlier < item.Index && item.Index <= deleted
		}
		present := x.Releases(namespace, app)
		switch {
		case undone && belongs(left) && !slices.ContainsFunc(present, func(r *apps.Record) bool { return r.WasLive() || r.Status.Active() }):
			deleteAll(x.Txn, slices.Values(present)) // these are failed attempts to make the app anew
			x.moveReleases(history, 0)
		case !seq.Any(x.Trash(namespace), belongs):
			deleteAll(x.Txn, slices.Values(history))
		}
		earlier, rest = deleted, rest[len(history):]
	}
}

func (x *tx) moveReleases(history []*apps.Record, deleted uint64) {
	for _, r := range history {
		next := *r
		next.Deleted, next.Work, next.WatchedUntil = deleted, nil, 0
		if r.Status.Active() {
			next.Status, next.Serving, next.EndTime, next.Failure = apps.Cancelled, 0, x.time, cmp.Or(r.Failure, "the app was deleted")
		}
		x.Delete(r)
		x.putRelease(next)
	}
}

// eraseFromReleases removes the copies of a job or variable that is erased for good.
func (x *tx) eraseFromReleases(namespace, kind, name string) {
	for _, r := range slices.Collect(x.ReleasesIn(namespace)) {
		switch next := *r; {
		case kind == trash.Job && r.Job(name) != nil:
			next.Jobs = slices.Collect(seq.Filter(slices.Values(r.Jobs), func(v trash.JobVersion) bool { return v.Job.ID != name }))
			x.putRelease(next)
		case kind == trash.Variable && r.Variable(name) != nil:
			next.Variables = slices.Collect(seq.Filter(slices.Values(r.Variables), func(v *model.SealedVariable) bool { return v.Path != name }))
			x.putRelease(next)
		}
	}
}

// cancelReleaseCommands keeps a restored state from running release commands, which may have run since it was saved.
// It also ends the watches, because the troubles of a restored cluster say nothing about a release.
func (x *tx) cancelReleaseCommands() {
	for _, r := range slices.Collect(x.WatchedReleases()) {
		next := *r
		next.Work, next.WatchedUntil = nil, 0
		x.putRelease(next)
	}
	for _, r := range slices.Collect(x.ActiveReleases()) {
		if len(r.Work.Stages) > 0 {
			next := *r
			next.Work = new(*r.Work)
			next.Work.Cancel = "the cluster's state was restored"
			x.putRelease(next)
		}
	}
}

// SkipCanaries lets a deployment replace a group's instances without starting canaries first. It fails with not_found or
// invalid. No value. Only old logs have it: now the scheduler's plan does that.
type SkipCanaries struct {
	ID, Group string
	Eval      *model.Evaluation
}

func (c *SkipCanaries) apply(x *tx) (result, error) {
	now, err := x.activeDeployment(c.ID)
	if err != nil {
		return nil, err
	}
	next := now.Copy()
	s := next.TaskGroups[c.Group]
	if s == nil || !s.NeedsPromotion() {
		return nil, model.Errorf(model.CodeInvalid, "group %q of deployment %s waits for no canaries", c.Group, c.ID)
	}
	next.SkipCanaries(c.Group)
	next.HealthIndex = x.index
	x.putDeployment(next)
	x.invalidatePendingEvals(next)
	return nil, x.putDeploymentEval(next, c.Eval, &DeploymentResult{})
}
