package releases

import (
	"cmp"
	"slices"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/images"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/verdict"
)

// order has the jobs that come before the rest of a release. Each has a higher rank than those that it depends on.
type order struct {
	*Change
	rank map[string]int
	// commands are the gates and release commands that will run.
	commands []*model.Job
	// starting are the gates that have yet to become healthy.
	starting []string
}

func (o *order) visit(job *model.Job) int {
	if _, seen := o.rank[job.ID]; !seen {
		o.rank[job.ID] = 1
		for _, other := range dependencies(o.After, job) {
			o.rank[job.ID] = max(o.rank[job.ID], o.visit(other)+1)
		}
	}
	return o.rank[job.ID]
}

func (c *Change) order() *order {
	o := &order{Change: c, rank: map[string]int{}}
	var derived []*model.Job
	for _, job := range c.jobs {
		if c.isGate(job) {
			if done, _ := completion(c.After, job); !done {
				o.visit(job)
				o.commands = append(o.commands, job)
			}
		}
		if command := c.After.Job(c.Namespace, commandID(job.ID)); command != nil && command.ActsFor != nil && c.writes(command) {
			derived = append(derived, command)
			for _, other := range dependencies(c.After, job) {
				o.visit(other)
			}
		}
	}
	o.starting = seq.Select(c.Gates, func(id string) bool {
		job := c.After.Job(c.Namespace, id)
		return job != nil && o.isStarting(job)
	})
	if c.first && len(derived)+len(o.starting) == 0 { // the scheduler keeps the order of a first start
		return &order{Change: c}
	}
	for id := range o.rank {
		o.rank[id] *= 2 // this leaves a rank for the command of a job that another command needs
	}
	last := 2*len(o.rank) + 1
	for _, command := range derived {
		o.rank[command.ID] = cmp.Or(o.rank[command.ActsFor.Job], last+1) - 1
	}
	o.commands = append(o.commands, derived...)
	for _, id := range o.starting {
		o.rank[id] = 0
	}
	return o
}

// isStarting reports whether a gate is a service that has yet to become healthy, such as a new database.
func (o *order) isStarting(job *model.Job) bool {
	d := deploymentOf(o.After, job)
	// A version that has just been written, for example to admit the app, has no deployment yet.
	unjudged := func(a *model.Allocation) bool {
		return d == nil && !a.Terminal() && a.DeploymentID != "" && !verdict.IsProven(a)
	}
	return !apps.RunsOnce(job) && (!verdict.Works(o.After, job) || d.Active() || seq.Any(o.After.AllocsByJob(job.Namespace, job.ID), unjudged))
}

// schedule divides the steps of a write into stages, and returns those that are committed at once.
func (c *Change) schedule(p *pass, steps []fsm.Step) (now []fsm.Step) {
	o := c.order()
	if len(o.rank) == 0 {
		p.start()
		return steps
	}
	stages := map[int]*apps.Stage{}
	for _, id := range seq.SortedKeys(o.rank) {
		if job, rank := c.After.Job(c.Namespace, id), o.rank[id]; c.writes(job) || rank == 0 || slices.Contains(o.commands, job) {
			stages[rank] = cmp.Or(stages[rank], &apps.Stage{})
			stages[rank].Awaited = append(stages[rank].Awaited, id)
		}
	}
	rest := &apps.Stage{}
	stageOf := func(id string) *apps.Stage {
		if stage := stages[o.rank[id]]; stage != nil && slices.Contains(stage.Awaited, id) {
			return stage
		}
		return rest
	}
	rest.Awaited = seq.Select(p.Work.Awaited, func(id string) bool { return stageOf(id) == rest })
	for _, step := range steps {
		if stage := stageOf(jobOf(step)); o.waits(step, stage != rest) {
			stage.Commands = append(stage.Commands, apps.Command(step))
		} else {
			now = append(now, step)
		}
	}
	for _, rank := range seq.SortedKeys(stages) {
		p.Work.Stages = append(p.Work.Stages, *stages[rank])
	}
	p.Status, p.Work.Awaited, p.Work.Stages = apps.Migrating, nil, append(p.Work.Stages, *rest)
	for _, path := range c.paths {
		if v := c.After.Variable(c.Namespace, path); v != nil {
			p.Work.Pending = append(p.Work.Pending, withoutHistory(v))
		}
	}
	for _, command := range o.commands {
		if g := c.After.Job(c.Namespace, command.Principal()).Group(command.TaskGroups[0].Name); g != nil && len(apps.UnsharedVolumes(g)) > 0 {
			p.say("%s runs without the volume %s, which only one instance may use", command.ID, listed(apps.UnsharedVolumes(g)))
		}
	}
	o.askForBackup(p)
	return now
}

// waits reports whether a step belongs in a stage. A new network policy does not, because a release command may need it.
func (o *order) waits(step fsm.Step, ranked bool) bool {
	command, _ := step.Decode() // the rehearsal has decoded it before
	switch c := command.(type) {
	case *fsm.PutVariable:
		return o.holdsBack(c.Namespace, c.Path)
	case *fsm.DeleteVariable:
		return o.holdsBack(c.Namespace, c.Path)
	case *fsm.DeregisterJob:
		return c.Namespace == o.Namespace && !o.ofObject(c.Namespace, c.ID)
	case *fsm.RegisterJob:
		job := o.After.Job(c.Job.Namespace, c.Job.ID)
		needs := o.sharesCode(job) || len(apps.DatabasesOf(job)) > 0
		return job.Namespace == o.Namespace && o.writes(job) && !o.ofObject(job.Namespace, job.ID) && (ranked || !o.first || needs)
	case *fsm.DeleteNetworkPolicy, *fsm.PutApp:
		return true
	}
	return false
}

// holdsBack reports whether a variable keeps its value until the release commands have succeeded. With no service at work there
// is nobody to protect, and nothing would be taken back.
func (o *order) holdsBack(namespace, path string) bool {
	_, ofObject := kube.KeyOfVariable(namespace, path)
	running := func(job *model.Job) bool { return o.was(job) != nil && verdict.Works(o.Before, o.was(job)) }
	return o.Guarded && !ofObject && slices.ContainsFunc(o.jobs, running)
}

// sharesCode reports whether a job has a release command, or the image of one. The other jobs of a first release start at once,
// because the command may need them.
func (o *order) sharesCode(job *model.Job) bool {
	own := imagesOf(job, nil)
	return slices.ContainsFunc(o.commands, func(command *model.Job) bool {
		_, same := own[images.Written(command, command.TaskGroups[0], command.TaskGroups[0].Tasks[0])]
		return same || command.Principal() == job.ID
	})
}

// jobOf returns the job that a step registers or removes, if any.
func jobOf(step fsm.Step) string {
	command, _ := step.Decode() // the rehearsal has decoded it before
	switch c := command.(type) {
	case *fsm.RegisterJob:
		return c.Job.ID
	case *fsm.DeregisterJob:
		return c.ID
	}
	return ""
}

// VolumeNames returns the names of the volumes that a job can write to.
func VolumeNames(job *model.Job) (names []string) {
	for _, g := range job.TaskGroups {
		for _, r := range g.VolumeRequests() {
			for i := 0; !r.ReadOnly && (i == 0 || r.PerAlloc && i < g.Count); i++ {
				names = append(names, r.SourceFor(i))
			}
		}
	}
	return names
}
