package releases

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/fsm/state/message"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/verdict"
)

// StageLimit is how long a backup, a release command or any other stage may take. A deployment that is under way has its own deadline.
const StageLimit = time.Hour

// maxSteps bounds the sentences of a release.
const maxSteps = 100

// pass decides the next step of one release. It changes its own copy of the record.
type pass struct {
	apps.Record
	snap   *state.Snapshot
	now    time.Time
	probes Probes
	// try returns the error that commands would fail with.
	try      func([]fsm.Body) error
	commands []fsm.Body
	// migrated has the IDs of the volumes to back up as the release goes live.
	migrated []string
}

// Next returns the commands that take a release a step further, to be committed together, or none if it has to wait. With a
// reason to cancel, they end it. try rehearses commands on the snapshot.
func Next(snap *state.Snapshot, r *apps.Record, now time.Time, cancel string, probes Probes, try func([]fsm.Body) error) []fsm.Body {
	p := &pass{Record: *r, snap: snap, now: now, probes: probes, try: try}
	p.Work = new(*r.Work)
	p.Work.Cancel = cmp.Or(p.Work.Cancel, cancel)
	switch {
	case p.Work.Cancel != "" && p.Status != apps.TakingBack:
		p.fail(&failure{text: p.Work.Cancel})
	case snap.SchedulerConfig().RestoreHold:
	case p.Status.Active():
		p.step()
	default:
		p.watch()
	}
	moved := p.Status != r.Status || len(p.Work.Stages) != len(r.Work.Stages) || p.Work.Repeats != r.Work.Repeats
	if !moved && len(p.commands) == 0 && len(p.Steps) == len(r.Steps) && p.WatchedUntil == r.WatchedUntil {
		return nil
	}
	record := put(&p.Record)
	record.Backup = p.migrated
	if moved && (p.Status.Active() || p.WatchedUntil != 0) {
		p.Work.Began = now.UnixNano()
		record.Work, record.Capture, record.Paths = p.Work, p.Status == apps.Starting, p.Work.Paths
	}
	if p.Failure != "" && len(p.Work.Stages) > 0 && len(p.Work.Working) == 0 { // what it has written so far stays
		record.Capture, record.Paths = true, p.Work.Paths
	}
	return append(p.commands, record)
}

func (p *pass) add(commands ...fsm.Body) { p.commands = append(p.commands, commands...) }

func (p *pass) say(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(p.Steps, text) && len(p.Steps) < maxSteps {
		p.Steps = append(slices.Clip(p.Steps), text)
	}
}

func (p *pass) eval(job *model.Job, trigger string) *model.Evaluation {
	id := proposal.ID("release", job.Namespace, job.ID, fmt.Sprint(p.snap.Index(), len(p.commands)))
	return proposal.Eval(id, trigger, model.NamespacedID{Namespace: job.Namespace, ID: job.ID}, job, p.now)
}

func listed(names []string) string { return strings.Join(seq.Abridge(names, 5), ", ") }

func (p *pass) step() {
	if p.Status == apps.Starting && p.overtaken() {
		return
	}
	p.askCallers()
	done, f := p.progress()
	switch {
	case f != nil && p.Status == apps.TakingBack:
		p.say("what ran before does not start either: %s", f.text)
		p.Status, p.Serving = apps.Failed, 0
	case f != nil:
		p.fail(f)
		p.checkServing()
	case !done:
	case p.Status == apps.TakingBack:
		p.Status = ending(p.Work)
	case p.Status == apps.Starting && !p.triedFirstPage():
	case p.Status == apps.Starting:
		p.noteMigration()
		p.goLive()
	default:
		p.noteMigration()
		p.nextStage()
	}
	if p.Withdrawn && !p.Status.Active() { // they had followed it when it went live
		p.updateCrons(p.snap.Target(p.Namespace, p.App))
	}
}

// noteMigration records the time at which the last stage with a release command has succeeded.
func (p *pass) noteMigration() {
	if awaitsCommand(p.snap, &p.Record) && !slices.ContainsFunc(p.Work.Stages, hasCommand) {
		p.Migrated = p.now.UnixNano()
	}
}

// awaitsCommand reports whether the present stage of a release waits for a job that runs once.
func awaitsCommand(snap *state.Snapshot, r *apps.Record) bool {
	return slices.ContainsFunc(r.Work.Awaited, func(id string) bool { return apps.RunsOnce(cmp.Or(snap.Job(r.Namespace, id), &model.Job{})) })
}

// registrations returns the commands with which a stage registers jobs.
func registrations(stage apps.Stage) (list []*fsm.RegisterJob) {
	for _, encoded := range stage.Commands {
		command, _ := fsm.Step(encoded).Decode() // the rehearsal has decoded it before
		if c, ok := command.(*fsm.RegisterJob); ok {
			list = append(list, c)
		}
	}
	return list
}

// hasCommand reports whether a stage starts a job that runs once, and waits for it.
func hasCommand(stage apps.Stage) bool {
	return slices.ContainsFunc(registrations(stage), func(c *fsm.RegisterJob) bool {
		return apps.RunsOnce(c.Job) && slices.Contains(stage.Awaited, c.Job.ID)
	})
}

// ending returns the last state of a release that does not go live.
func ending(w *apps.Work) apps.Status {
	if w.Cancel != "" {
		return apps.Cancelled
	}
	return apps.Failed
}

// overtaken ends a release if one of its jobs was stopped or replaced, by somebody else or by auto_revert.
func (p *pass) overtaken() bool {
	for _, id := range p.Work.Awaited {
		job, own := p.snap.Job(p.Namespace, id), p.Job(id)
		if own == nil || job != nil && (job.Version == own.Version || !job.Stop && !Replaces(own, job)) {
			continue
		}
		if f := p.failedDeployment(id); f != nil && job != nil && !job.Stop {
			p.fail(f)
		} else {
			p.Status, p.Serving, p.Failure = apps.Cancelled, 0, id+" was changed or stopped meanwhile"
		}
		return true
	}
	return false
}

func (p *pass) progress() (done bool, f *failure) {
	late := p.now.Sub(time.Unix(0, p.Work.Began)) > StageLimit
	if p.Status == apps.BackingUp {
		return p.backedUp(late)
	}
	done = true
	// The failure of a service that was broken before takes nothing back. So it waits for the verdict on the others' canaries,
	// which would otherwise get the traffic unseen.
	var stillBroken *failure
	comparing := false
	for _, id := range p.Work.Awaited {
		reached, f := p.judge(id)
		if !reached && f == nil && late && !deploymentOf(p.snap, p.snap.Job(p.Namespace, id)).Active() {
			f = failed(id, "%s was not done within an hour", id)
		}
		if f != nil && (!p.Work.Watch || !p.wasBroken(id) || len(p.Work.Stages) > 0) {
			return false, f
		}
		done, stillBroken = done && reached, cmp.Or(stillBroken, f)
		comparing = comparing || f == nil && !reached && p.willCompare(p.snap.Job(p.Namespace, id))
	}
	if comparing {
		return false, nil
	}
	return done, stillBroken
}

// willCompare reports whether a job has canaries that are yet to be judged, and that wait for no other job of the release.
func (p *pass) willCompare(job *model.Job) bool {
	d := deploymentOf(p.snap, job)
	automatic := func(group string) bool { return d.TaskGroups[group].AutoPromote }
	awaited := func(other *model.Job) bool { return slices.Contains(p.Work.Awaited, other.ID) }
	return (verdict.Evaluating(p.snap, job, p.now) || d.Active() && slices.ContainsFunc(d.UnpromotedGroups(), automatic)) &&
		p.snap.ReleasePromotes(job) && !slices.ContainsFunc(dependencies(p.snap, job), awaited)
}

func (p *pass) nextStage() {
	stage := p.Work.Stages[0]
	for _, encoded := range stage.Commands {
		command, err := fsm.Step(encoded).Decode()
		if register, ok := command.(*fsm.RegisterJob); ok {
			err = p.refresh(register)
		}
		if err != nil {
			p.fail(failed("", "%v", err))
			return
		}
		p.add(command)
	}
	if err := p.try(p.commands); err != nil {
		p.fail(failed("", "%v", err))
		return
	}
	p.Work.Awaited, p.Work.Stages = stage.Awaited, p.Work.Stages[1:]
	if len(p.Work.Stages) == 0 {
		p.start()
		return
	}
	p.Status = apps.Migrating
	p.say("waiting for %s", listed(stage.Awaited))
}

func (p *pass) start() {
	p.Status, p.Work.Pending = apps.Starting, nil
	if len(p.Work.Awaited) > 0 {
		p.say("starting %s", listed(p.Work.Awaited))
	}
}

// refresh adapts a registration that has waited to the scaling that happened meanwhile. It refuses to overwrite any other change.
func (p *pass) refresh(c *fsm.RegisterJob) error {
	c.Job.SubmitTime = 0
	now := p.snap.Job(c.Job.Namespace, c.Job.ID)
	if c.Eval != nil {
		c.Eval.CreateTime, c.Eval.ModifyTime = p.now.UnixNano(), p.now.UnixNano()
	}
	for _, prior := range p.Work.Priors {
		if prior.Inherited || prior.Job == nil || prior.Name != c.Job.ID || prior.Namespace != c.Job.Namespace || c.Job.ActsFor != nil {
			continue
		}
		// A prior has the volumes that the release adds, so only its index tells that nothing has changed.
		if now == nil || now.JobModifyIndex != prior.Job.Job.JobModifyIndex && !message.SameButCounts(prior.Job.Job, now) {
			return fmt.Errorf("%s was changed or stopped meanwhile", c.Job.ID)
		}
		if !c.KeepScaled {
			keepScaling(c.Job, now, prior.Job.Job.Counts())
		}
		if c.JobModifyIndex != 0 {
			c.JobModifyIndex = now.JobModifyIndex
		}
	}
	return nil
}

// keepScaling gives a job the present count of each group that is autoscaled, or no longer has the expected count.
func keepScaling(job, now *model.Job, expected map[string]int) {
	for name, count := range now.Counts() {
		if g := job.Group(name); g != nil && (count != expected[name] || g.Autoscaled()) {
			g.Count = g.ClampCount(count)
		}
	}
}

func (p *pass) goLive() {
	for _, r := range p.snap.Releases(p.Namespace, p.App) {
		if r.Status == apps.Live {
			replaced := put(r)
			replaced.Release.Status = apps.Replaced
			p.add(replaced)
		}
	}
	app := p.snap.Target(p.Namespace, p.App)
	previous := p.snap.Release(p.Namespace, p.App, p.Serving)
	p.Status, p.Serving, p.Parts = apps.Live, 0, partsOf(p.snap, app.Jobs, &p.Record)
	p.beginWatch(previous)
	p.updateCrons(app)
	if c := p.snap.BackupConfig(); p.Migrated != 0 && c != nil && !c.Settings.Disabled {
		p.backUpAgain(app.Jobs)
	}
}

// backUpAgain asks for a backup of what the release commands may have changed. Without it, restoring the newest backup would
// undo their work. A first release has named no volumes, because they were empty.
func (p *pass) backUpAgain(jobs []*model.Job) {
	volumes := seq.Map(seq.SortedKeys(p.Work.Volumes), p.snap.Volume)
	writers := seq.Map(apps.DatabasesOf(jobs...), func(id string) *model.Job { return cmp.Or(p.snap.Job(p.Namespace, id), &model.Job{}) })
	if len(volumes) == 0 {
		writers = append(writers, jobs...)
	}
	for _, job := range writers {
		for _, name := range VolumeNames(job) {
			volumes = append(volumes, p.snap.VolumesNamed(p.Namespace, name)...)
		}
	}
	for _, v := range volumes {
		if v != nil && v.BackedUp() && !p.snap.IsSpare(v) && !slices.Contains(p.migrated, v.ID) {
			p.migrated = append(p.migrated, v.ID)
			p.say("a backup of volume %s follows, with the migrated data", v.Name)
		}
	}
}

func (p *pass) updateCrons(app *apps.Target) {
	for _, cron := range app.Crons {
		if err := p.follow(cron); err != nil {
			p.say("the cron job %s stays as it was: %v", cron.ID, err)
		}
	}
}

func (p *pass) follow(cron *model.Job) error {
	var next *model.Job
	if service := p.snap.Job(p.Namespace, cron.ActsFor.Job); service != nil {
		next = apps.FollowCron(cron, service)
	}
	if next == nil {
		return errors.New("its service is gone")
	}
	register := &fsm.RegisterJob{Job: next, EnforceIndex: true, JobModifyIndex: cron.JobModifyIndex}
	err := p.try(append(slices.Clip(p.commands), register))
	if err == nil {
		p.add(register)
	}
	return err
}
