package apps

import (
	"iter"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// Unit is the task of one service.
type Unit struct {
	Job   *model.Job
	Group *model.TaskGroup
	Task  *model.Task
}

// UnitOf finds a task in a job, which may be nil.
func UnitOf(job *model.Job, group, task string) (u Unit, found bool) {
	u = Unit{Job: job, Group: job.Group(group)}
	if u.Group != nil {
		u.Task = seq.Find(slices.Values(u.Group.Tasks), func(t *model.Task) bool { return t.Name == task })
	}
	return u, u.Task != nil
}

// MainTask returns the task that a group exists for.
func MainTask(g *model.TaskGroup) *model.Task {
	for t, s := range g.EachService {
		if t != nil && len(s.Routes) > 0 {
			return t
		}
	}
	i := slices.IndexFunc(g.Tasks, func(t *model.Task) bool { return t.Leader })
	if i < 0 {
		i = slices.IndexFunc(g.Tasks, func(t *model.Task) bool { return t.Lifecycle == nil })
	}
	return g.Tasks[max(0, i)]
}

// Units returns the services of jobs: the main task of each group, and the others that are no mere helpers.
func Units(jobs ...*model.Job) (units []Unit) {
	for _, job := range jobs {
		for _, g := range job.TaskGroups {
			for _, t := range g.Tasks {
				if t.Lifecycle == nil || job.Meta[model.MetaServices] != "" || t == MainTask(g) {
					units = append(units, Unit{job, g, t})
				}
			}
		}
	}
	return units
}

// Name returns the name of the service.
func (u Unit) Name() string {
	switch {
	case u.Job.Meta[model.MetaServices] != "" || u.Task != MainTask(u.Group):
		return u.Task.Name
	case len(u.Job.TaskGroups) > 1:
		return u.Group.Name
	}
	return u.Job.ID
}

// Image returns the task's image, or "" if it is no container.
func (u Unit) Image() string {
	image, _ := u.Task.Config["image"].(string)
	return image
}

func (u Unit) isBuilt() bool {
	return strings.HasPrefix(u.Image(), "localhost/") && strings.Contains(u.Image(), "@")
}

// Target is what a user's name for an app stands for.
type Target struct {
	App string
	// Jobs are the app's own jobs, without their children, cron jobs and release commands.
	Jobs, Crons []*model.Job
	// Named are the services that the name selects. It is empty for the app's own name.
	Named []Unit
}

// Of collects an app's jobs from those of its namespace.
func Of(jobs iter.Seq[*model.Job], app string) *Target {
	t := &Target{App: app}
	for job := range jobs {
		switch {
		case job.ParentID != "" || NameOf(job) != app:
		case job.ActsFor == nil:
			t.Jobs = append(t.Jobs, job)
		case job.Periodic != nil:
			t.Crons = append(t.Crons, job)
		}
	}
	return t
}

// Find looks up APP, APP/SERVICE, or the name of a job or service among the jobs of a namespace.
func Find(jobs iter.Seq[*model.Job], name string) (*Target, error) {
	if t := Of(jobs, name); len(t.Jobs) > 0 {
		return t, nil
	}
	if app, service, ok := strings.Cut(name, "/"); ok {
		if t := Of(jobs, app); len(t.Jobs) > 0 {
			return t, t.Select(service)
		}
	}
	var owners []string
	for job := range jobs {
		if job.ParentID == "" && job.ActsFor == nil && len(named(Units(job), name)) > 0 && !slices.Contains(owners, NameOf(job)) {
			owners = append(owners, NameOf(job))
		}
	}
	switch len(owners) {
	case 0:
		return nil, model.Errorf(model.CodeNotFound, "no app, job or service is named %q: steppe ps lists what runs", name)
	case 1:
		t := Of(jobs, owners[0])
		return t, t.Select(name)
	}
	return nil, model.Errorf(model.CodeInvalid, "several apps have a service %q: write one of %s",
		name, choices(seq.Map(owners, func(app string) string { return app + "/" + name })))
}

func choices(names []string) string { return strings.Join(seq.Abridge(names, 10), ", ") }

// fullName tells apart the services of one app that have the same name.
func (u Unit) fullName() string { return u.Job.ID + "/" + u.Group.Name + "/" + u.Task.Name }

func named(units []Unit, name string) []Unit {
	if found := seq.Select(units, func(u Unit) bool { return u.Name() == name || u.fullName() == name }); len(found) > 0 {
		return found
	}
	return seq.Select(units, func(u Unit) bool { return u.Job.ID == name })
}

// ServiceSelectors returns the names by which Find selects a service of a job.
func ServiceSelectors(job *model.Job) []string {
	names := []string{job.ID}
	for _, u := range Units(job) {
		names = append(names, u.Name(), u.fullName())
	}
	return names
}

// Label returns a name that selects only this service of the app.
func (t *Target) Label(u Unit) string {
	if len(named(Units(t.Jobs...), u.Name())) > 1 {
		return u.fullName()
	}
	return u.Name()
}

func (t *Target) choices(units []Unit) string {
	return choices(seq.Map(units, func(u Unit) string { return t.App + "/" + t.Label(u) }))
}

// Select narrows the target to a service or a job.
func (t *Target) Select(service string) error {
	t.Named = named(Units(t.Jobs...), service)
	if len(t.Named) == 0 { // the jobs of a Procfile begin with the app's name
		t.Named = named(Units(t.Jobs...), t.App+"-"+service)
	}
	if len(t.Named) == 0 {
		t.Named = seq.Select(Units(t.Jobs...), func(u Unit) bool { return service != "" && u.Process() == service })
	}
	if len(t.Named) == 0 {
		return model.Errorf(model.CodeNotFound, "app %q has no service %q: write one of %s", t.App, service, t.choices(Units(t.Jobs...)))
	}
	return nil
}

// Main returns the service that was named. Otherwise it is the only one, the only one with a route, the web process, the
// only one that keeps running, or the only one that was built.
func (t *Target) Main() (Unit, error) {
	units := t.Named
	if len(units) == 0 {
		units = Units(t.Jobs...)
		routed := seq.Select(units, func(u Unit) bool { return u.Group.HasRoutes() && u.Task == MainTask(u.Group) })
		if len(routed) != 1 {
			routed = seq.Select(units, func(u Unit) bool { return u.Process() == WebProcess })
		}
		lasting := seq.Select(units, func(u Unit) bool { return u.Job.Type != model.JobTypeBatch })
		if len(routed) == 1 {
			units = routed
		} else if len(lasting) == 1 {
			units = lasting
		} else if built := seq.Select(lasting, Unit.isBuilt); len(built) == 1 && len(routed) == 0 {
			units = built
		}
	}
	if len(units) != 1 {
		return Unit{}, model.Errorf(model.CodeInvalid, "app %q has several services: write one of %s", t.App, t.choices(units))
	}
	return units[0], nil
}

// Lead returns a service that has the settings of the whole app: the main one, or any process of source code.
func (t *Target) Lead() (Unit, error) {
	main, err := t.Main()
	if units := Units(t.Jobs...); err != nil && len(t.Named) == 0 && len(units) > 0 && units[0].Process() != "" {
		return units[0], nil
	}
	return main, err
}

// UsersOf names the apps that have the URL of a database.
func UsersOf(jobs iter.Seq[*model.Job], database string) (names []string) {
	for job := range jobs {
		if name := NameOf(job); slices.Contains(DatabasesOf(job), database) && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// DatabasesOf returns the sorted IDs of the database jobs that are attached to any of the jobs.
func DatabasesOf(jobs ...*model.Job) (ids []string) {
	for _, job := range jobs {
		for _, s := range job.Settings {
			if s.Database != "" {
				ids = append(ids, s.Database)
			}
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}
