package releases

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/links"
	"github.com/steppe-project/steppe/model/standing"
	"github.com/steppe-project/steppe/model/verdict"
)

// WatchTime is how long a live release can still fail.
const WatchTime = time.Minute

const (
	// crashMemory is how long before a release the crashes of a service excuse those after it.
	crashMemory = 10 * time.Minute
	// An interrupted watch begins again up to maxRepeats times. After maxOutage, as in a restored cluster, too much else may have changed.
	maxRepeats = 5
	maxOutage  = time.Hour
	// withoutWatch is the advice for a release that is judged wrongly.
	withoutWatch = "add -no-auto-rollback to the command, or " + apps.NoWatchTag + " to a commit's first line"
)

// beginWatch decides whether a release that goes live in the place of another is watched.
func (p *pass) beginWatch(previous *apps.Record) {
	if !p.Work.Watch || p.Work.Rollback || previous == nil { // the way back from a rollback leads to what its author has fled from
		return
	}
	var watched []string
	for _, part := range p.Parts {
		job, prior := p.snap.Job(p.Namespace, part.Job), p.priorJob(part.Job)
		switch {
		case verdict.IsDatabase(job): // an earlier version may not read its data any more
			return
		case apps.RunsOnce(job) || job.IsTemplate() || p.wasBroken(job.ID):
		case prior != nil && !slices.Equal(apps.DatabasesOf(prior.Job), apps.DatabasesOf(job)):
			p.say("it is not watched, because v%d has other databases", previous.Number)
			return
		case prior == nil && part.Changed, prior != nil && Replaces(prior.Job, job):
			watched = append(watched, job.ID)
		}
	}
	if len(watched) > 0 || previous.WatchedUntil > p.now.UnixNano() {
		p.Work.Previous, p.Work.Watched = previous.Number, watched
		p.WatchedUntil = p.now.Add(WatchTime).UnixNano()
	}
}

// watch takes a live release back if its services have gone bad, and otherwise ends the watch in time. It also answers for the
// services of the releases just before it, so that a quick setting does not end the watch over new code.
func (p *pass) watch() {
	if slices.ContainsFunc(p.snap.Releases(p.Namespace, p.App), func(r *apps.Record) bool { return r.Status.Active() }) {
		return // that one may be the repair
	}
	if p.Status == apps.Live && p.judgeLive() {
		return
	}
	if left := time.Unix(0, p.WatchedUntil).Sub(p.now); left <= 0 || left > 2*WatchTime { // the latter, if the clock was set back
		p.WatchedUntil = 0
		if p.Status == apps.Live && (left < -checkGrace || slices.ContainsFunc(p.Work.Watched, p.wasInterrupted)) {
			p.repeatWatch(-left)
		}
	}
}

// repeatWatch follows a minute in which an outage or a restart may have hidden a fault.
func (p *pass) repeatWatch(overdue time.Duration) {
	if p.Work.Repeats == maxRepeats || overdue > maxOutage {
		p.say("the watch has ended without an undisturbed minute, so it may have missed a fault")
		return
	}
	p.say("the watch was interrupted, as by a restart or an outage, and begins again")
	p.Work.Repeats++
	p.WatchedUntil = p.now.Add(WatchTime).UnixNano()
}

// judgeLive reports whether it has found something that ends the watch, or soon will.
func (p *pass) judgeLive() bool {
	for _, own := range p.Jobs {
		if now := p.snap.Job(p.Namespace, own.Job.ID); !apps.RunsOnce(own.Job) && (Replaces(own.Job, now) || now.Stop != own.Job.Stop) {
			p.endWatch("the watch has ended, because %s was changed or stopped", own.Job.ID)
			return true
		}
	}
	var chain []*apps.Record
	for r := &p.Record; r != nil && r.WatchedUntil != 0; r = p.snap.Release(p.Namespace, p.App, r.Work.Previous) {
		chain = append(chain, r)
		its := &pass{Record: *r, snap: p.snap, now: p.now, probes: p.probes}
		for _, id := range r.Work.Watched {
			f := its.fault(id)
			if f == nil {
				continue
			}
			if excuse, known := p.excuse(f, r); excuse != "" {
				p.endWatch(apps.KeptLive+"%s; it is no longer watched, because %s", f.text, excuse)
			} else if known {
				p.withdraw(f, chain)
			}
			return true
		}
	}
	return false
}

// wasInterrupted reports whether a watched job has no instance that has run all the time.
func (p *pass) wasInterrupted(id string) bool {
	job := p.snap.Job(p.Namespace, id)
	steady := func(a *model.Allocation) bool { return verdict.RunsSince(a, p.Work.Began) }
	return job != nil && verdict.Desired(job) > 0 && !seq.Any(p.snap.AllocsByJob(p.Namespace, id), steady)
}

func (p *pass) endWatch(format string, args ...any) {
	p.say(format, args...)
	p.WatchedUntil = 0
}

// fault returns what is wrong with the instances that the release has given a job, unless the old ones had the same trouble.
func (p *pass) fault(id string) *failure {
	job, prior := p.snap.Job(p.Namespace, id), p.priorJob(id)
	if Replaces(p.Job(id), job) {
		return nil
	}
	current, _ := instances(p.snap, job)
	fresh := seq.Select(current, func(a *model.Allocation) bool { return a.CreateIndex > p.Work.Since })
	var old []*model.Allocation
	if prior != nil {
		old, _ = instances(p.snap, prior.Job)
	}
	if f := cmp.Or(p.crashes(job, fresh, old), p.failingChecks(job, fresh)); f != nil || p.now.UnixNano() > p.WatchedUntil {
		return f
	}
	if f := p.errorJump(job, fresh, old); f != nil {
		return f
	}
	return p.brokenCaller(job, fresh)
}

// crashes fails a job whose new instances fail more than is tolerated, unless the old ones did so too.
func (p *pass) crashes(job *model.Job, fresh, old []*model.Allocation) *failure {
	before := seq.Select(verdict.Failures(old, p.CreateTime-int64(crashMemory), p.CreateTime), func(f verdict.Failure) bool {
		provenAt, isProven := verdict.ProvenAt(f.Alloc)
		return !isProven || f.Time > provenAt.UnixNano() // not while it waited for its database to start
	})
	if slices.ContainsFunc(before, verdict.Failure.IsCrash) {
		return nil
	}
	failures := verdict.Failures(fresh, p.Work.Began, p.WatchedUntil)
	if len(before) > 0 {
		failures = seq.Select(failures, verdict.Failure.IsCrash)
	}
	f := verdict.ExceededWhileWatched(failures, verdict.Desired(job))
	if f == nil {
		return nil
	}
	after := time.Duration(f.Time - cmp.Or(p.EndTime, p.Work.Began)).Round(time.Second)
	return failed(job.ID, "%s %s, %v after v%d went live", job.ID, standing.EndedWith(f.Exit), after, p.Number).blaming(f.Alloc, f.Task)
}

// failingChecks fails a job whose instances were all healthy, and have failed a check for some time. The ingress answers in their
// place, so they have no errors to count. An instance that has started anew gets its time.
func (p *pass) failingChecks(job *model.Job, fresh []*model.Allocation) *failure {
	latest := min(p.now.Add(-checkGrace).UnixNano(), p.WatchedUntil)
	live := seq.Select(fresh, func(a *model.Allocation) bool { return !a.Terminal() })
	sick := seq.Select(live, func(a *model.Allocation) bool {
		return verdict.RunsSince(a, p.Work.Began) && failsCheck(a) && verdict.Reported(a).FailsSince().UnixNano() < latest
	})
	if len(sick) == 0 || len(sick) < len(live) {
		return nil
	}
	return failed(job.ID, "%s is no longer healthy: %s", job.ID, verdict.Reported(sick[0]).Cause()).blaming(sick[0], "")
}

// excuse names something other than the release r that would explain a failure. known is false while nodes are being asked.
func (p *pass) excuse(f *failure, r *apps.Record) (excuse string, known bool) {
	job := p.snap.Job(p.Namespace, f.job)
	for o := range p.snap.OperationsIn(p.Namespace) {
		if o.Status.Active() && slices.Contains(o.Apps, p.App) {
			return o.Name() + " is in progress", true
		}
	}
	for v := range p.snap.Variables(state.Range{Namespace: p.Namespace}) {
		if v.ModifyTime > cmp.Or(p.EndTime, p.Work.Began) && apps.Reads(job, v.Path) {
			return "a variable that it reads has changed since", true
		}
	}
	known = true
	for _, other := range seq.Select(p.backing(job), func(other *model.Job) bool { return !slices.Contains(r.Work.Watched, other.ID) }) {
		steady := seq.Find(p.snap.AllocsByJob(other.Namespace, other.ID), func(a *model.Allocation) bool {
			return verdict.Instance(p.snap, a, p.now).Reaches(verdict.Passing) && verdict.RunsSince(a, r.Work.Began)
		})
		if steady == nil {
			return other.ID + " was down too", true
		}
		if steady.NodeID == p.snap.Alloc(f.alloc).NodeID { // it has just reported the failure
			continue
		}
		outcome := p.probes.Reach(steady.ID, fmt.Sprint(p.App, p.Number))
		if outcome.Done && outcome.Failed {
			return "the node of " + other.ID + " does not answer", true
		}
		known = known && outcome.Done
	}
	return "", known
}

// backing returns the services that a job may need: those that it starts after, and those of its app that run other images.
func (p *pass) backing(job *model.Job) []*model.Job {
	list := links.JobsBefore(p.snap, job)
	own := seq.SortedKeys(imagesOf(job, nil))
	for _, id := range p.Work.Working {
		if other := p.snap.Job(p.Namespace, id); other != nil && verdict.Desired(other) > 0 && !slices.Equal(own, seq.SortedKeys(imagesOf(other, nil))) {
			list = append(list, other)
		}
	}
	return seq.Select(list, func(other *model.Job) bool {
		return !apps.RunsOnce(other) && !other.IsTemplate() && !other.AllIdle()
	})
}

// withdraw takes back the live release, and with it the earlier ones in chain, of which the last has brought the fault.
func (p *pass) withdraw(f *failure, chain []*apps.Record) {
	back := p.snap.Release(p.Namespace, p.App, chain[len(chain)-1].Work.Previous)
	if back == nil {
		p.endWatch(apps.KeptLive+"%s; the release before it is no longer stored", f.text)
		return
	}
	live := p.Release
	for _, r := range chain[1:] {
		p.Work.Priors, p.Work.Paths = slices.Concat(r.Work.Priors, p.Work.Priors), slices.Concat(r.Work.Paths, p.Work.Paths)
	}
	p.Withdrawn, p.Serving, p.WatchedUntil, p.EndTime = true, back.Number, 0, 0
	p.fail(f)
	if p.Serving == 0 { // a step says why it cannot be taken back
		live.Steps = p.Steps
		p.Release = live
		p.endWatch(apps.KeptLive+"%s", f.text)
		return
	}
	for _, r := range chain[1:] {
		with := put(r)
		with.Release.Status, with.Release.Withdrawn, with.Release.Serving, with.Release.WatchedUntil = apps.Failed, true, back.Number, 0
		with.Release.Failure, with.Release.FailedAlloc, with.Release.FailedTask = f.text, f.alloc, f.task
		p.add(with)
	}
	if slices.ContainsFunc(chain, func(r *apps.Record) bool { return r.Migrated != 0 }) {
		p.say("what the release command did to the data stays")
	}
	p.say("if the release is not to blame, %s", withoutWatch)
}
