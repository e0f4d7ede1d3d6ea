// Package releases decides how a release of an app begins, goes on and ends. Its functions only read snapshots, and return
// commands, which package objects commits.
//
// Contract and invariants:
//
//   - Each stage is written in one log entry with the record's progress, so a new leader neither repeats nor skips one.
//   - Until the release commands have succeeded, only the jobs that they depend on and the network policies are changed.
//   - A release first records what it replaces, also if that was written without a release.
//   - A watch never stands in the way of another change. In doubt about whose fault something is, it leaves the release live.
//   - A job that runs to completion is never run by a rollback, nor by taking a release back.
package releases

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/images"
	"github.com/steppe-project/steppe/model/trash"
	"github.com/steppe-project/steppe/model/verdict"
	"github.com/steppe-project/steppe/sched/reconcile"
)

// reasonFirst is the reason of what an app ran before its first stored release.
const reasonFirst = "as it ran"

// History is an app's releases, brought up to date with the changes that were made without a release.
type History struct {
	// Records are copies, oldest first. Those that are not stored yet have no ModifyIndex.
	Records []*apps.Record
	// Present describes the app's jobs and variables as they are now. It is nil if the app has no jobs.
	Present *apps.Record
	Jobs    []*model.Job
}

// HistoryOf reads the history of an app.
func HistoryOf(snap *state.Snapshot, namespace, app string) *History {
	return HistoryOfJobs(snap, namespace, app, snap.Target(namespace, app).Jobs)
}

// HistoryOfJobs is HistoryOf for a caller that has the app's own jobs. It reads no others, so a list may call it for each app.
func HistoryOfJobs(snap *state.Snapshot, namespace, app string, jobs []*model.Job) *History {
	h := &History{Jobs: jobs}
	h.Records = seq.Map(snap.Releases(namespace, app), func(r *apps.Record) *apps.Record { return new(*r) })
	switch active, live := h.Active(), h.Live(); {
	case len(h.Jobs) == 0:
	case active != nil && active.Status == apps.Starting:
		h.Present = active
	case active == nil && h.addUnrecorded(snap, namespace, app):
	case live != nil && (h.matches(snap, live) || active != nil):
		h.Present = live
	case active == nil:
		h.findPresent(snap, namespace, app)
	}
	return h
}

func (h *History) findPresent(snap *state.Snapshot, namespace, app string) {
	for _, r := range slices.Backward(h.Records) {
		if r.WasLive() {
			break
		}
		if h.matches(snap, r) {
			h.Present = r
			whole := len(r.Jobs) == len(r.Parts) && !slices.ContainsFunc(r.Jobs, func(v trash.JobVersion) bool { return v.Job.Stop })
			runs := func(job *model.Job) bool {
				return verdict.Works(snap, job) && (job.Stable || deploymentOf(snap, job) == nil)
			}
			if whole && h.all(runs) && !crashedWhenHealthy(snap, r) {
				r.Steps = append(slices.Clip(r.Steps), "it runs now, after: "+r.Failure)
				h.makeLive(r)
			}
			return
		}
	}
	h.Present = &apps.Record{Release: apps.Release{Namespace: namespace, App: app, Number: h.next(), Reason: reasonFirst}}
	if len(h.Records) > 0 {
		h.Present.Reason = "changed without a release"
	}
	for _, job := range h.Jobs {
		h.Present.Parts = append(h.Present.Parts, apps.Part{Job: job.ID, Version: job.Version, Images: Digests(snap, job)})
		h.Present.CreateTime = max(h.Present.CreateTime, job.SubmitTime)
	}
	h.Present.EndTime = h.Present.CreateTime
	h.makeLive(h.Present)
	h.Records = append(h.Records, h.Present)
}

// crashedWhenHealthy reports whether the instance that failed a release is still in use, and had passed for healthy before that. Its job
// is then stable, although it may run only between two crashes. It has recovered once it has run for as long as a release is watched.
func crashedWhenHealthy(snap *state.Snapshot, r *apps.Record) bool {
	a := snap.Alloc(r.FailedAlloc)
	if a == nil || !verdict.IsProven(a) {
		return false
	}
	provenAt, _ := verdict.ProvenAt(a)
	hasCrashed := verdict.NewVersion.Exceeded(verdict.Failures([]*model.Allocation{a}, provenAt.UnixNano(), math.MaxInt64)) != nil
	hasRecovered := verdict.RunsSince(a, time.Now().Add(-WatchTime).UnixNano()) && !failsCheck(a)
	return provenAt.UnixNano() < r.EndTime && hasCrashed && !hasRecovered
}

func (h *History) makeLive(r *apps.Record) {
	if live := h.Live(); live != nil {
		live.Status = apps.Replaced
	}
	r.Status, r.Serving, r.Unplaced, r.Withdrawn, r.Dropped = apps.Live, 0, false, false, nil
	r.Failure, r.FailedAlloc, r.FailedTask = "", "", ""
}

// all reports whether the app has jobs that are meant to keep running, and all of them pass a test.
func (h *History) all(passes func(*model.Job) bool) bool {
	wanted := seq.Select(h.Jobs, func(job *model.Job) bool { return !apps.RunsOnce(job) && verdict.Desired(job) > 0 })
	return len(wanted) > 0 && len(seq.Select(wanted, passes)) == len(wanted)
}

// Live returns the live release, or nil.
func (h *History) Live() *apps.Record {
	return seq.Find(slices.Values(h.Records), func(r *apps.Record) bool { return r.Status == apps.Live })
}

// At returns the release that fits the data of a time, or nil. The data fits a release from the end of its migration on.
func (h *History) At(at int64) *apps.Record {
	for _, r := range slices.Backward(h.Records) {
		if r.WasLive() && cmp.Or(r.Migrated, r.EndTime, r.CreateTime) <= at {
			return r
		}
	}
	return nil
}

// Active returns the release that is in progress, or nil.
func (h *History) Active() *apps.Record {
	return seq.Find(slices.Values(h.Records), func(r *apps.Record) bool { return r.Status.Active() })
}

func (h *History) next() int {
	if len(h.Records) == 0 {
		return 1
	}
	return h.Records[len(h.Records)-1].Number + 1
}

// matches reports whether a release has the app's present code and variables. Scaling and stopping make no difference.
func (h *History) matches(snap *state.Snapshot, r *apps.Record) bool {
	otherCode := func(job *model.Job) bool { return !apps.RunsOnce(job) && Replaces(r.Job(job.ID), job) }
	otherValue := func(v *model.SealedVariable) bool {
		if apps.FollowsProvider(v.Path) { // a new password is no release, and no rollback takes it back
			return false
		}
		now := snap.Variable(v.Namespace, v.Path)
		return now == nil || now.ModifyTime != v.ModifyTime && !model.SameSecret(v.Data, now.Data) // an undo encrypts it anew, and keeps its time
	}
	return len(r.Jobs) > 0 && !slices.ContainsFunc(h.Jobs, otherCode) && !slices.ContainsFunc(r.Variables, otherValue)
}

// dataOf returns the ciphertext of a variable that may be nil. Writing the same items again does not change it.
func dataOf(v *model.SealedVariable) []byte {
	if v == nil {
		return nil
	}
	return v.Data
}

// Replaces reports whether the instances of one version of a job are replaced to run another. Either may be nil.
func Replaces(from, to *model.Job) bool {
	return from == nil || to == nil || len(from.TaskGroups) != len(to.TaskGroups) ||
		slices.ContainsFunc(to.TaskGroups, func(g *model.TaskGroup) bool { return reconcile.Changed(from, to, g.Name) })
}

// imagesOf maps the names of a job's images to those of their digests that are known.
func imagesOf(job *model.Job, known map[string]string) map[string]string {
	digests := map[string]string{}
	for _, g := range job.TaskGroups {
		for _, t := range g.Tasks {
			if name := images.Written(job, g, t); name != "" {
				digests[name] = known[name]
			}
		}
	}
	return digests
}

// Digests returns the digests of the images that a job's version runs.
func Digests(snap *state.Snapshot, job *model.Job) map[string]string {
	known := map[string]string{}
	for _, g := range job.TaskGroups {
		for _, t := range g.Tasks {
			name := images.Written(job, g, t)
			loaded := cmp.Or(images.Resolve(snap.Images(), images.Ref(job, g, t), job, ""), &images.Image{})
			known[name] = cmp.Or(known[name], snap.ReleasedDigest(job, name), loaded.Digest)
			for a := range snap.AllocsByJob(job.Namespace, job.ID) {
				if ran := a.TaskStates[t.Name]; a.JobVersion == job.Version && a.TaskGroup == g.Name && ran != nil && ran.Image != "" {
					known[name] = ran.Image
				}
			}
		}
	}
	return imagesOf(job, known)
}

// partsOf describes jobs as they run, as the parts of a release.
func partsOf(snap *state.Snapshot, jobs []*model.Job, r *apps.Record) []apps.Part {
	return seq.Map(jobs, func(job *model.Job) apps.Part {
		changed := slices.ContainsFunc(r.Parts, func(p apps.Part) bool { return p.Job == job.ID && p.Changed })
		return apps.Part{Job: job.ID, Version: job.Version, Changed: changed, Images: Digests(snap, job)}
	})
}

// put returns the command that stores a changed copy of a record.
func put(r *apps.Record) *fsm.PutRelease {
	return &fsm.PutRelease{Release: r.Release, IfIndex: r.ModifyIndex}
}

// Doing returns the status of a release in progress, or the services that it waits for if no command runs yet.
func Doing(snap *state.Snapshot, r *apps.Record) string {
	if r.Status == apps.Migrating && len(r.Work.Awaited) > 0 && !awaitsCommand(snap, r) {
		return "waiting for " + listed(r.Work.Awaited)
	}
	return string(r.Status)
}

// neverLive reports whether an app has releases, and none has succeeded.
func neverLive(snap *state.Snapshot, namespace, app string) bool {
	all := snap.Releases(namespace, app)
	return len(all) > 0 && !slices.ContainsFunc(all, (*apps.Record).WasLive)
}

// View returns a release as the API shows it.
func View(r *apps.Record) *apps.Release { return new(r.Release) }

// Find returns the name of the app that a user means. An app whose first release command has not succeeded has only releases.
func Find(snap *state.Snapshot, namespace, name string) (app string, err error) {
	if len(snap.Releases(namespace, name)) > 0 || snap.App(namespace, name) != nil {
		return name, nil
	}
	if namespace == model.AllNamespaces {
		return "", model.Errorf(model.CodeInvalid, `the app %q needs one namespace, not "*"`, name)
	}
	target, err := snap.FindTarget(namespace, name)
	if err != nil {
		return "", err
	}
	return target.App, nil
}

// CheckImages refuses the return of a job to an image that the cluster held, and has lost. Only a pull can tell that of a registry.
func CheckImages(snap *state.Snapshot, r *apps.Record, job string) error {
	digests := r.Digests(job)
	for _, name := range seq.SortedKeys(digests) {
		img := cmp.Or(snap.ImageIn(r.Namespace, digests[name]), &images.Image{})
		if slices.Contains(r.Loaded, digests[name]) && (img.Removed || len(img.Holders) == 0 && img.SavedTo == "") {
			return model.Errorf(model.CodeConflict, "the image of v%d is gone, so nothing was changed: load %s (%.19s) again with steppe image load, "+
				"push it or deploy that code again, or choose another release", r.Number, name, digests[name])
		}
	}
	return nil
}
