package overview

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/builds"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/standing"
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
	OnDemand    = "on demand"
)

var (
	troubles = []string{standing.Failed, standing.Lost, standing.Restarting, model.ClientUnknown, Waiting, Degraded}
	// An app has the first of these words that one of its processes has.
	precedence = slices.Concat(troubles, []string{
		Canary, Releasing, model.JobStatusPending, standing.Starting, model.JobStatusRunning,
		standing.Idle, Scheduled, OnDemand, standing.Stopped, standing.Complete,
	})
)

// Troubled reports whether a status needs attention.
func Troubled(s standing.Standing) bool { return slices.Contains(troubles, s.Word) }

// OfJob returns the status of one of an app's jobs. Its word has no remark in brackets, which becomes a part of the cause.
func OfJob(job standing.JobRow) standing.Standing {
	word, remark, _ := strings.Cut(strings.TrimSuffix(job.Standing.Word, ")"), " (")
	s := standing.Standing{Word: word, Cause: job.Standing.Cause}
	starts := strings.HasSuffix(remark, standing.Starting)
	switch {
	case job.Unplaced > 0 && !Troubled(s):
		s = standing.Standing{Word: Waiting, Cause: fmt.Sprintf("no node can run %d of its %d instances", job.Unplaced, job.Wanted)}
		if job.Wanted == 1 {
			s.Cause = "no node can run its instance"
		}
		if job.Running > 0 {
			s.Word = Degraded
		}
	case remark != "" && !starts:
		s = standing.Standing{Word: Degraded, Cause: standing.Standing{Word: remark, Cause: s.Cause}.String()}
	case word != model.JobStatusRunning:
	case job.Deployment != nil && job.Deployment.AwaitsPromotion:
		s = standing.Standing{Word: Canary, Cause: "its new instances wait to be promoted"}
	case job.Deployment != nil:
		s.Word = Releasing
	case starts:
		s.Word = standing.Starting
	case job.Periodic:
		s.Word = Scheduled
	case job.Parameterized:
		s.Word = OnDemand
	}
	return s
}

// Facts decide an app's status. Any of them may be missing.
type Facts struct {
	Jobs, Databases []standing.JobRow
	// Obstacle says why the jobs cannot get into a database, what is wrong with a volume, or why visitors cannot reach them.
	Obstacle string
	// Release and Build are the newest ones.
	Release    *apps.Release
	Build      *builds.Build
	Repository *repos.Source
}

// Standing returns the app's status. A failure that leaves the old release serving is only the cause beside a good word.
func (f Facts) Standing() standing.Standing {
	s, change := f.ofProcesses(), f.ofChange()
	switch {
	case len(f.Jobs) == 0:
		return cmp.Or(change, standing.Standing{Word: NotDeployed})
	case Troubled(s) || s.Word == Canary:
		return s
	case change.Word == Building || change.Word == Releasing:
		return change
	}
	s.Cause = cmp.Or(change.Cause, s.Cause)
	return s
}

func (f Facts) ofProcesses() (worst standing.Standing) {
	running := false
	for i, job := range f.Jobs {
		s := OfJob(job)
		running = running || job.Running > 0
		if i > 0 && slices.Index(precedence, s.Word) >= slices.Index(precedence, worst.Word) {
			continue
		}
		worst = s
		if len(f.Jobs) > 1 && (Troubled(s) || s.Cause != "") {
			worst.Cause = job.ID + ": " + cmp.Or(s.Cause, s.Word)
		}
	}
	if !running {
		return worst
	}
	if Troubled(worst) {
		return standing.Standing{Word: Degraded, Cause: worst.Cause}
	}
	for _, database := range f.Databases {
		if s := OfJob(database); Troubled(s) || database.Stop || s.Word == standing.Starting {
			return standing.Standing{Word: Degraded, Cause: fmt.Sprintf("its database %s: %s", database.ID, s)}
		}
	}
	if f.Obstacle != "" {
		return standing.Standing{Word: Degraded, Cause: f.Obstacle}
	}
	return worst
}

// ofChange describes the deploy or release that is under way, or else the last one if that has failed.
func (f Facts) ofChange() standing.Standing {
	release, source := cmp.Or(f.Release, &apps.Release{}), cmp.Or(f.Repository, &repos.Source{})
	switch branch := source.Main; {
	case release.Status.Active():
		return standing.Standing{Word: Releasing, Cause: fmt.Sprintf("v%d is %s", release.Number, release.Status)}
	case f.Build != nil && !f.Build.Ended(), branch.Status == repos.Deploying:
		return standing.Standing{Word: Building}
	case source.Problem != "":
		return standing.Standing{Word: standing.Failed, Cause: "its repository cannot be read: " + source.Problem}
	case branch.Status == repos.Failed && branch.StartTime > release.CreateTime:
		return standing.Standing{Word: standing.Failed, Cause: fmt.Sprintf("commit %.7s failed: %s", branch.Commit, branch.Reason)}
	case f.Build != nil && f.Build.Status == builds.Failed && f.Build.CreateTime > release.CreateTime:
		return standing.Standing{Word: standing.Failed, Cause: "the last build failed: " + f.Build.Reason}
	case release.Status == apps.Failed:
		return standing.Standing{Word: standing.Failed, Cause: fmt.Sprintf("v%d failed: %s", release.Number, release.Failure)}
	}
	return standing.Standing{}
}
