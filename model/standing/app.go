package standing

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/builds"
	"github.com/steppe-project/steppe/model/repos"
)

// The status words of apps and processes, in addition to those of jobs.
const (
	NotDeployed = "not deployed"
	Building    = "building"
	Releasing   = "releasing"
	Canary      = "canary"   // new instances wait to be promoted
	Waiting     = "waiting"  // no node can run it
	Degraded    = "degraded" // a part of it runs, and another is in trouble
	Scheduled   = "scheduled"
	Unscheduled = "not scheduled"
	OnDemand    = "on demand"
)

var (
	troubles = []string{Failed, Lost, Restarting, model.ClientUnknown, Waiting, Degraded}
	// An app has the first of these words that one of its processes has.
	precedence = slices.Concat(troubles, []string{
		Canary, Releasing, model.JobStatusPending, Starting, model.JobStatusRunning,
		Idle, Scheduled, OnDemand, Unscheduled, Stopped, Complete,
	})
)

// Troubled reports whether a status needs attention.
func (s Standing) Troubled() bool { return slices.Contains(troubles, s.Word) }

// OfProcess returns the status of one of an app's jobs. Its word has no remark in brackets, which becomes a part of the cause.
func OfProcess(job JobRow) Standing {
	word, remark, _ := strings.Cut(strings.TrimSuffix(job.Standing.Word, ")"), " (")
	s := Standing{Word: word, Cause: job.Standing.Cause}
	starts := strings.HasSuffix(remark, Starting)
	switch {
	case job.Unplaced > 0 && !s.Troubled():
		s = Standing{Word: Waiting, Cause: fmt.Sprintf("no node can run %d of its %d instances", job.Unplaced, job.Wanted)}
		if job.Wanted == 1 {
			s.Cause = "no node can run its instance"
		}
		if job.Running > 0 {
			s.Word = Degraded
		}
	case remark != "" && !starts:
		s = Standing{Word: Degraded, Cause: Standing{Word: remark, Cause: s.Cause}.String()}
	case word != model.JobStatusRunning:
	case job.Deployment != nil && job.Deployment.AwaitsPromotion:
		s = Standing{Word: Canary, Cause: "its new instances wait to be promoted"}
	case job.Deployment != nil:
		s.Word = Releasing
	case starts:
		s.Word = Starting
	case job.Paused:
		s = Standing{Word: Unscheduled, Cause: "its launches are turned off"}
	case job.Periodic:
		s.Word = Scheduled
	case job.Parameterized:
		s.Word = OnDemand
	}
	return s
}

// AppFacts decide an app's status. Any of them may be missing.
type AppFacts struct {
	Jobs, Databases []JobRow
	// Obstacle says why the jobs cannot get into a database, what is wrong with a volume, or why visitors cannot reach them.
	Obstacle string
	// Release and Build are the newest ones.
	Release    *apps.Release
	Build      *builds.Build
	Repository *repos.Source
}

// Standing returns the app's status. A failure that leaves the old release serving is only the cause beside a good word.
func (f AppFacts) Standing() Standing {
	s, change := f.ofProcesses(), f.ofChange()
	switch {
	case len(f.Jobs) == 0:
		return cmp.Or(change, Standing{Word: NotDeployed})
	case s.Troubled() || s.Word == Canary:
		return s
	case change.Word == Building || change.Word == Releasing:
		return change
	}
	s.Cause = cmp.Or(change.Cause, s.Cause)
	return s
}

func (f AppFacts) ofProcesses() (worst Standing) {
	running := false
	for i, job := range f.Jobs {
		s := OfProcess(job)
		running = running || job.Running > 0
		if i > 0 && slices.Index(precedence, s.Word) >= slices.Index(precedence, worst.Word) {
			continue
		}
		worst = s
		if len(f.Jobs) > 1 && (s.Troubled() || s.Cause != "") {
			worst.Cause = job.ID + ": " + cmp.Or(s.Cause, s.Word)
		}
	}
	if !running {
		return worst
	}
	if worst.Troubled() {
		return Standing{Word: Degraded, Cause: worst.Cause}
	}
	for _, database := range f.Databases {
		if s := OfProcess(database); s.Troubled() || database.Stop || s.Word == Starting {
			return Standing{Word: Degraded, Cause: fmt.Sprintf("its database %s: %s", database.ID, s)}
		}
	}
	if f.Obstacle != "" {
		return Standing{Word: Degraded, Cause: f.Obstacle}
	}
	return worst
}

// ofChange describes the deploy or release that is under way, or else the last one if that has failed.
func (f AppFacts) ofChange() Standing {
	release, source := cmp.Or(f.Release, &apps.Release{}), cmp.Or(f.Repository, &repos.Source{})
	switch branch := source.Main; {
	case release.Status.Active():
		return Standing{Word: Releasing, Cause: fmt.Sprintf("v%d is %s", release.Number, release.Status)}
	case f.Build != nil && !f.Build.Ended(), branch.Status == repos.Deploying:
		return Standing{Word: Building}
	case source.Problem != "":
		return Standing{Word: Failed, Cause: "its repository cannot be read: " + source.Problem}
	case branch.Status == repos.Failed && branch.StartTime > release.CreateTime:
		return Standing{Word: Failed, Cause: fmt.Sprintf("commit %.7s failed: %s", branch.Commit, branch.Reason)}
	case f.Build != nil && f.Build.Status == builds.Failed && f.Build.CreateTime > release.CreateTime:
		return Standing{Word: Failed, Cause: "the last build failed: " + f.Build.Reason}
	case release.Status == apps.Failed:
		return Standing{Word: Failed, Cause: fmt.Sprintf("v%d failed: %s", release.Number, release.Failure)}
	}
	return Standing{}
}
