package alerts

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/standing"
	"github.com/steppe-project/steppe/model/verdict"
)

// How long a job's problem must last before it raises an alert.
const (
	// memoryAfter gives a task time to restart after a single OOM kill, so that the alert is not critical.
	memoryAfter   = 30 * time.Second
	outageAfter   = time.Minute
	unplacedAfter = 5 * time.Minute
	// unwritableAfter is short, because the node has already waited. It lets a replica take over first.
	unwritableAfter = 15 * time.Second
	// deploymentAfter is longer than outageAfter, so that a failed deployment that takes down all instances raises only one alert.
	deploymentAfter = 90 * time.Second
	// pluginAfter gives a storage plugin time to start, and a lost node time to be fenced.
	pluginAfter = 2 * time.Minute
	// failureAfter allows time for a failed run to be rescheduled before an alert is raised.
	failureAfter = 15 * time.Second
)

const (
	// eventMemory is how long the alert for an OOM kill or a reverted deployment keeps firing.
	eventMemory = 10 * time.Minute
	// restPerAlloc limits how often large jobs are checked: a job with 100,000 allocations is read every 20 seconds.
	restPerAlloc = 200 * time.Microsecond
)

// precedence ranks the kinds of problem that a job can have, with causes before their symptoms.
var precedence = []string{
	alert.VolumeBroken, alert.RunFailed, alert.OutOfMemory, alert.CrashLoop, alert.Unplaced, alert.RunMissed,
	alert.DeploymentFailed, alert.InstanceDown, alert.NoInstances,
}

// oneForJob chooses which alert to raise for a job, if any. One fault has many symptoms, so a job gets a second alert in only
// two cases. Either the first is a warning, and a group has since lost all its instances, or a volume its data. Or a stateful instance is down, and
// the first is for a failed deployment, which fires until the next job version.
func oneForJob(present, ripe []finding, firing []*alert.Alert) []finding {
	if len(ripe) == 0 {
		return nil
	}
	last := ripe[len(ripe)-1]
	outage := last.kind == alert.NoInstances
	switch {
	case slices.ContainsFunc(firing, func(a *alert.Alert) bool { return a.Severity == alert.Critical }):
		return nil
	case outage && len(firing) == 0 && present[0].severity == alert.Critical:
		return present[:1]
	case outage:
		return []finding{last}
	case ripe[0].kind == alert.VolumeBroken && ripe[0].severity == alert.Critical:
		return ripe[:1]
	case last.kind == alert.InstanceDown && len(firing) == 1 && firing[0].Kind == alert.DeploymentFailed:
		return []finding{last}
	case len(firing) > 0:
		return nil
	case ripe[0].kind == alert.CrashLoop:
		return present[:1] // this is the OOM finding, if OOM kills cause the crash loop
	}
	return ripe[:1]
}

// jobLook is the working state for checking the alert rules on one job and its child jobs.
type jobLook struct {
	*pass
	report
	firing []*alert.Alert
	// stranded is a volume of the job whose node is lost, and that has a standby copy on another node. It is nil if there is none.
	stranded *model.HostVolume
}

// add records a problem of the job, keeping one per kind. A new problem replaces the recorded one only if it is serious enough
// to raise an alert, and the recorded one is either not, or happened earlier.
func (l *jobLook) add(f finding) {
	f.severity = cmp.Or(f.severity, alert.Warning)
	if have := l.find(f.kind); have == nil {
		l.findings = append(l.findings, f)
	} else if have.holdsOnly && !f.holdsOnly || !f.holdsOnly && f.event > have.event {
		*have = f
	}
}

// whyUnwatched says why a job, which may be nil, needs no alerts, or returns "".
func whyUnwatched(job *model.Job) string {
	switch {
	case job == nil:
		return "the job was purged or collected"
	case job.Stop:
		return "the job was stopped"
	case job.Meta[alert.MetaAlerts] == alert.Off:
		return "the job's alerts were switched off"
	case !slices.ContainsFunc(job.TaskGroups, func(g *model.TaskGroup) bool { return g.Count > 0 }):
		return "the job was scaled to zero"
	}
	return ""
}

// job checks the alert rules for one job. The job may be nil.
func (p *pass) job(job *model.Job, firing []*alert.Alert) report {
	if gone := whyUnwatched(job); gone != "" {
		return report{gone: gone}
	}
	l := &jobLook{pass: p, firing: firing}
	l.about = alert.Alert{Subject: "job " + job.ID, Namespace: job.Namespace, JobID: job.ID, JobVersion: job.Version}
	switch {
	case job.IsTemplate():
		l.launches(job)
	case job.Type == model.JobTypeBatch || job.Type == model.JobTypeSysbatch:
		l.placements(job)
		l.instances(job, nil)
		l.unscheduled(job)
	default:
		waiting := l.placements(job)
		l.instances(job, waiting)
		l.deployments(job)
	}
	slices.SortFunc(l.findings, func(a, b finding) int { return slices.Index(precedence, a.kind) - slices.Index(precedence, b.kind) })
	if outage := l.find(alert.NoInstances); outage != nil && !outage.holdsOnly {
		for i := range l.findings {
			// These two kinds are not raised to critical: they keep firing after the outage, and would suppress the alert for the next one.
			if kind := l.findings[i].kind; kind != alert.DeploymentFailed && kind != alert.InstanceDown {
				l.findings[i].severity = alert.Critical
			}
		}
	}
	l.mentionStandby()
	p.blameCause(job, &l.report)
	p.mentionUsers(job, &l.report)
	return l.report
}

// placements reports instances that cannot be placed. It returns the groups that are only waiting for something else, such as
// another job, and so need no alert.
func (l *jobLook) placements(job *model.Job) (waiting []string) {
	for e := range l.snap.BlockedEvals(job.Namespace, job.ID) {
		for _, g := range job.TaskGroups {
			m := e.FailedTGAllocs[g.Name]
			if m == nil || g.Count == 0 {
				continue
			}
			if len(m.Waits) > 0 && m.NodesEvaluated == 0 && len(m.Remedies) == 0 {
				waiting = append(waiting, g.Name)
				continue
			}
			cause := fmt.Sprintf("group %q cannot be placed. %s", g.Name, strings.Join(standing.PlacementReasons(m), " "))
			l.add(finding{kind: alert.Unplaced, after: unplacedAfter, cause: cause, next: command("explain", job.Namespace, job.ID)})
		}
	}
	return waiting
}

// deployments finds a failed deployment of the current version, or one that has just been reverted.
func (l *jobLook) deployments(job *model.Job) {
	known := false
	for d := range l.snap.DeploymentsByJob(job.Namespace, job.ID) {
		known = known || d.IsOf(job)
		if d.Status != model.DeploymentFailed || d.JobCreateIndex != job.CreateIndex || strings.HasPrefix(d.StatusDescription, model.DeploymentDescOperator) {
			continue
		}
		reverted := d.AutoReverts() && d.JobVersion+1 == job.Version && l.within(d.ModifyTime, eventMemory)
		if !d.IsOf(job) && !reverted {
			continue
		}
		f := finding{
			kind: alert.DeploymentFailed, after: deploymentAfter, cause: fmt.Sprintf("version %d: %s%s",
				d.JobVersion, d.StatusDescription, l.whyFailed(job, d)),
			next: command("deployment status", job.Namespace, d.ID[:min(len(d.ID), shortID)]),
		}
		if d.IsOf(job) {
			l.add(f)
			return
		}
		f.event = d.ModifyTime
		l.add(f)
	}
	if a := firingOf(l.firing, alert.DeploymentFailed); a != nil && !known && a.JobVersion == job.Version {
		l.add(finding{kind: alert.DeploymentFailed, holdsOnly: true}) // the failed deployment was garbage collected; keep its alert
	}
}

// whyFailed says what went wrong with the instances of a failed deployment, or returns "".
func (l *jobLook) whyFailed(job *model.Job, d *model.Deployment) string {
	if culprit, cause := verdict.Culprit(l.snap.AllocsByDeployment(d.ID), d); culprit != nil {
		return fmt.Sprintf(": %s: %s", culprit.Name, cause)
	}
	if f := l.find(alert.Unplaced); f != nil && d.IsOf(job) {
		return ": " + f.cause
	}
	return ""
}
