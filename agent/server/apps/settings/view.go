package settings

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/server/apps/replicas"
	"github.com/steppe-project/steppe/agent/server/security/secrets"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/links"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/sets"
	"github.com/steppe-project/steppe/model/standing"
	"github.com/steppe-project/steppe/model/verdict"
)

func find(snap *state.Snapshot, namespace, name string) (*apps.Target, error) {
	if namespace == model.AllNamespaces {
		return nil, invalid(`an app needs one namespace, not "*"`)
	}
	app, _, named := strings.Cut(name, "/")
	switch job := waitingJob(snap, namespace, app); {
	case job == nil:
		return snap.FindTarget(namespace, name)
	case named:
		return nil, errNoServices(app)
	default:
		return &apps.Target{App: app, Jobs: []*model.Job{job}}, nil
	}
}

func setOf(job *model.Job) string { return job.Meta[model.MetaSet] }

// locked says why none of the jobs takes settings, or returns "".
func locked(snap *state.Snapshot, jobs ...*model.Job) (why string) {
	for _, job := range jobs {
		o := snap.ObjectOfJob(job.Namespace, job.ID)
		if o == nil {
			return ""
		}
		why = fmt.Sprintf("job %q is made from the Kubernetes %s %q: change that, in its file or with kubectl", job.ID, o.Key.Kind, o.Key.Name)
		if strings.Contains(string(o.Manifest), `"meta.helm.sh/release-name"`) {
			why = fmt.Sprintf("Helm owns the %s %q, and would undo a setting: change its values with helm upgrade", o.Key.Kind, o.Key.Name)
		}
	}
	return why
}

// View describes an app.
func View(snap *state.Snapshot, keys *secrets.Handlers, namespace, name string) (*apps.App, error) {
	t, err := find(snap, namespace, name)
	if err != nil {
		return nil, err
	}
	app := &apps.App{Namespace: namespace, Name: t.App, Project: setOf(t.Jobs[0]) != "", Locked: locked(snap, t.Jobs...)}
	main, _ := (&apps.Target{Jobs: t.Jobs}).Main() // an app need not have one
	for _, u := range apps.Units(t.Jobs...) {
		app.Services = append(app.Services, apps.Service{
			Name: t.Label(u), Job: u.Job.ID, Group: u.Group.Name, Task: u.Task.Name, Main: u == main, Named: slices.Contains(t.Named, u), Stopped: u.Job.Stop,
			Image: u.Image(), Count: u.Group.Count, CPU: u.Task.Resources.CPU, MemoryMB: u.Task.Resources.MemoryMB, ReleaseCommand: apps.ReleaseCommand(u.Job),
			Set: kindsSet(snap, u), Variables: u.Variables(), Domains: domainsOf(snap, u), Volumes: volumesOf(u),
			Process: u.Process(), Start: u.Start(), Health: u.Health(), Port: u.Port(), StopTimeout: u.Task.KillTimeout,
			CPULimit: u.Task.Resources.CPULimit, MemoryLimitMB: otherMemoryLimit(u), Disposable: apps.DisposablePaths(u.Task),
			Links: linksOf(snap, u), Offers: u.Group.Offers,
		})
	}
	addRecord(snap, app, waits(t))
	app.Origin = originOf(snap, keys, app)
	for _, job := range t.Crons {
		app.Crons = append(app.Crons, cronView(snap, t, job))
	}
	for _, id := range apps.DatabasesOf(t.Jobs...) {
		if job := snap.Job(namespace, id); job != nil {
			app.Databases = append(app.Databases, DatabaseView(snap, keys, job))
		} else {
			app.Databases = append(app.Databases, apps.Database{Namespace: namespace, Name: id, Warnings: []string{"it is deleted: steppe undo job " + id}})
		}
	}
	return app, nil
}

func linksOf(snap *state.Snapshot, u apps.Unit) (all []apps.Link) {
	for _, l := range links.OfGroup(u.Job, u.Group) {
		shown := apps.Link{Source: string(l.Source), Namespace: l.Namespace, Name: cmp.Or(l.Service, l.Job)}
		for _, p := range seq.Select(l.Providers(snap), func(p links.End) bool { return p.Job.Namespace == u.Job.Namespace }) {
			seq.AddOnce(&shown.Jobs, p.Job.ID)
		}
		all = append(all, shown)
	}
	return all
}

// originOf returns where an app's source code is from, or nil. A token that may deploy may not be able to read that record itself.
func originOf(snap *state.Snapshot, keys *secrets.Handlers, app *apps.App) *sets.Origin {
	sealed := snap.Variable(app.Namespace, sets.Projects+app.Name)
	if sealed == nil || !slices.ContainsFunc(app.Services, func(s apps.Service) bool { return s.Process != "" }) {
		return nil
	}
	record, err := keys.OpenLocal(sealed)
	if err != nil {
		return nil
	}
	return new(sets.OriginOf(record.Items))
}

// addRecord adds what an app's record knows to its description.
func addRecord(snap *state.Snapshot, app *apps.App, waiting bool) {
	record := recordOf(snap, app.Namespace, app.Name)
	if record.Previews != nil {
		app.PreviewVariables = apps.Units(record.Previews)[0].Variables()
	}
	markBuilt := func(list []apps.Variable) {
		for i, v := range list {
			list[i].Build = v.Source != apps.FromFile && record.BuildsGet(v.Name, v.Build)
		}
	}
	markBuilt(app.PreviewVariables)
	for _, s := range app.Services {
		if s.Process != "" || waiting {
			markBuilt(s.Variables)
		}
	}
	if !waiting {
		return
	}
	s := &app.Services[0]
	app.Waiting, s.Job, s.Group, s.Task, s.Image = true, "", "", "", ""
	for kind, value := range map[string]*int{apps.KindCPU: &s.CPU, apps.KindMemory: &s.MemoryMB, apps.KindPort: &s.Port} {
		if !slices.Contains(s.Set, kind) { // the release decides
			*value = 0
		}
	}
	if !slices.Contains(s.Set, apps.KindStopTimeout) {
		s.StopTimeout = 0
	}
	if parent := parentOf(snap, app.Namespace, app.Name); parent != "" && s.Start == "" { // its first build needs to know
		if lead, err := snap.Target(parent, app.Name).Lead(); err == nil {
			s.Start = lead.Start()
		}
	}
}

// otherMemoryLimit returns a unit's memory limit, or 0 if that is its reservation.
func otherMemoryLimit(u apps.Unit) int {
	if limit := u.MemoryLimitMB(); limit != u.Task.Resources.MemoryMB {
		return limit
	}
	return 0
}

// scaled reports whether `job scale` has replaced the file's count.
func scaled(snap *state.Snapshot, u apps.Unit) bool {
	origin, found := cmp.Or(snap.ScalingEvents(u.Job.Namespace, u.Job.ID), &state.ScalingEvents{}).Origins[u.Group.Name]
	return found && origin.Count != u.Group.Count && !u.Group.Autoscaled()
}

func kindsSet(snap *state.Snapshot, u apps.Unit) []string {
	kinds := []string{
		apps.KindImage, apps.KindCount, apps.KindCPU, apps.KindCPULimit, apps.KindMemory, apps.KindAutoscale, apps.KindRelease,
		apps.KindStart, apps.KindHealth, apps.KindPort, apps.KindStopTimeout, apps.KindDisposable,
	}
	return seq.Select(kinds, func(kind string) bool {
		return u.Setting(kind, "") != nil || kind == apps.KindCount && scaled(snap, u) ||
			kind == apps.KindPort && readsPort(u) && u.Setting(apps.KindEnv, apps.EnvPort) != nil
	})
}

// generatedHost returns the name that the cluster has given to the service's route without a host.
func generatedHost(snap *state.Snapshot, u apps.Unit) string {
	for e := range snap.RoutesOfJob(u.Job.Namespace, u.Job.ID) {
		if e.Generated && e.Host != "" && routing.Provides(u.Job, u.Group, e.Service) {
			return e.Host
		}
	}
	if domain := snap.IngressSettings().Domain; domain != "" && u.Process() != "" && slices.Contains(u.Hosts(), apps.AutoHost) {
		return routing.GeneratedHost(domain, u.Job.Namespace, u.Job.ID) // its first release has yet to be written
	}
	return apps.AutoHost
}

func domainsOf(snap *state.Snapshot, u apps.Unit) []apps.Domain {
	if u.Task != apps.MainTask(u.Group) {
		return nil
	}
	guarded := guardedNames(snap, u)
	return seq.Map(u.Hosts(), func(host string) apps.Domain {
		d := apps.Domain{Host: host, Source: apps.FromFile, Redirect: u.Rule(apps.KindRedirect, host), Compress: u.Rule(apps.KindCompress, host) != ""}
		if user, _, inline := strings.Cut(u.Rule(apps.KindLogin, host), ":"); inline {
			d.User = user
		}
		d.Team, d.TakesGuards = u.Team(host), slices.Contains(guarded, host)
		if u.Setting(apps.KindDomain, host) != nil {
			d.Source = apps.FromSetting
		}
		if host == apps.AutoHost {
			d.Host = generatedHost(snap, u)
		}
		return d
	})
}

func volumesOf(u apps.Unit) (volumes []apps.Volume) {
	for _, m := range u.Task.VolumeMounts {
		if r := u.Group.Volumes[m.Volume]; r != nil {
			v := apps.Volume{Name: r.SourceFor(0), Path: m.Destination, Source: apps.FromFile}
			if u.Setting(apps.KindVolume, m.Destination) != nil {
				v.Source = apps.FromSetting
			}
			volumes = append(volumes, v)
		}
	}
	mounts, _ := u.Task.Config["volumes"].([]any)
	for _, r := range u.Task.NamedVolumes() {
		v := apps.Volume{Name: r.Source, Source: apps.FromFile}
		for _, mount := range mounts {
			if rest, found := strings.CutPrefix(fmt.Sprint(mount), r.Source+":"); found {
				v.Path, _, _ = strings.Cut(rest, ":")
			}
		}
		volumes = append(volumes, v)
	}
	return volumes
}

// Obstacles says what keeps a job out of a database that is attached to it.
func Obstacles(snap *state.Snapshot, keys *secrets.Handlers, database, job *model.Job) (warnings []string) {
	if shutsOut(database.TaskGroups[0], job) {
		addOnce(&warnings, "its network policy shuts out %s: steppe db attach %s %s", job.ID, database.ID, apps.NameOf(job))
	}
	return append(warnings, oldURLs(snap, keys, database, job)...)
}

// shutsOut reports whether a database's group admits only certain jobs, and not this one.
func shutsOut(g *model.TaskGroup, job *model.Job) bool {
	rules := cmp.Or(g.NetworkPolicy, &model.NetworkPolicy{}).Inbound
	admits := func(r *model.NetworkRule) bool { return r.Job == job.ID || r.Job == policy.Any }
	return rules != nil && job.ParentID == "" && !slices.ContainsFunc(rules.Allow, admits)
}

// oldURLs returns a warning for each variable of a job whose URL lacks the present password of a database.
// A variable that this server cannot decrypt is passed over.
func oldURLs(snap *state.Snapshot, keys *secrets.Handlers, database, job *model.Job) (warnings []string) {
	item := func(path, name string) string {
		sealed := snap.Variable(job.Namespace, path)
		if sealed == nil {
			return ""
		}
		v, err := keys.OpenLocal(sealed)
		if err != nil {
			return ""
		}
		return v.Items[name]
	}
	e, known := engines[database.Meta[apps.MetaDatabase]]
	password := item(passwordPath(database.ID), "password")
	if !known || password == "" || job.Principal() != "" { // cron jobs and release commands follow their service
		return nil
	}
	for _, u := range apps.Units(job) {
		for _, s := range seq.Select(u.EnvSettings(), func(s *model.Setting) bool { return s.Database == database.ID && s.Part == "" }) {
			if has := item(u.SecretsPath(true), s.Name); has != "" && has != e.urlOf(database, password) {
				warnings = append(warnings, fmt.Sprintf("%s has an old password: steppe db attach %s %s %s/%[1]s",
					u.Name(), hint.InNamespace(job.Namespace, "-variable "+s.Name), database.ID, apps.NameOf(job)))
			}
		}
	}
	return warnings
}

// shortcomings names what a database lacks that a new one would have, and the cure.
func shortcomings(job *model.Job) (warnings []string) {
	restart := "steppe job restart " + hint.InNamespace(job.Namespace, job.ID)
	switch {
	case job.Meta[apps.MetaTuned] == "":
		addOnce(&warnings, "it gets an init, caches that follow its memory and a pinned image at its next restart: %s", restart)
	case apps.Outdated(job):
		addOnce(&warnings, "a move or a restore could give it a newer build of its image. To tie it to the one that it runs now: %s", restart)
	}
	if job.Meta[apps.MetaDatabase] == "postgres" && !hasOwner(job) {
		addOnce(&warnings, "its apps log in as the superuser, and it was made without TLS or a demand for checksums. An upgrade ends that, "+
			"also to the same version: steppe db upgrade -version %s %s", job.Meta[apps.MetaVersion], hint.InNamespace(job.Namespace, job.ID))
	}
	return warnings
}

// DatabaseView describes a database's job.
func DatabaseView(snap *state.Snapshot, keys *secrets.Handlers, job *model.Job) apps.Database {
	g := job.TaskGroups[0]
	d := apps.Database{Namespace: job.Namespace, Name: job.ID, Engine: job.Meta[apps.MetaDatabase], Version: job.Meta[apps.MetaVersion]}
	if e, known := engines[d.Engine]; known {
		d.Variable, d.URL = UsualVariable(job), e.urlOf(job, apps.PasswordMark)
	}
	for _, r := range g.VolumeRequests() {
		d.Volume = r.Source
	}
	d.AllocID, d.Replication = cmp.Or(snap.DatabaseServer(job.Namespace, job.ID), &model.Allocation{}).ID, replicas.Describe(snap, job)
	d.Apps = snap.UsersAndWaiting(job.Namespace, job.ID)
	for user := range snap.JobsUsing(job.Namespace, job.ID) {
		d.Warnings = append(d.Warnings, Obstacles(snap, keys, job, user)...)
	}
	if a := snap.Alloc(d.AllocID); a != nil && verdict.Writing(a).Code != "" {
		d.Warnings = append(d.Warnings, verdict.Writing(a).String())
	}
	if text := standing.RejectedSettings(snap.AllocsByJob(job.Namespace, job.ID)); text != "" {
		d.Warnings = append(d.Warnings, text)
	}
	if verdict.IsDisposable(snap.Namespace(job.Namespace)) { // its namespace is closed too
		return d
	}
	if text := closedText(job); text != "" {
		d.Warnings = append(d.Warnings, text)
		return d
	}
	d.Warnings = append(d.Warnings, shortcomings(job)...)
	if r := d.Replication; r != nil && r.Problem != "" && !job.Stop {
		seq.AddOnce(&d.Warnings, replicaWarning(r))
	}
	describeLog(snap, job, &d)
	describeBackups(snap, &d)
	if g.NetworkPolicy == nil {
		addOnce(&d.Warnings, "only its password keeps other tasks out: turn on the cluster's network with steppe network enable, and attach it again")
	}
	return d
}

// describeBackups warns if a database gets no backups, or cannot rely on them.
func describeBackups(snap *state.Snapshot, d *apps.Database) {
	volumes := slices.DeleteFunc(slices.Clone(snap.VolumesNamed(d.Namespace, d.Volume)), snap.IsSpare)
	if len(volumes) == 0 && snap.BackupConfig() == nil { // it has not started yet
		d.Warnings = append(d.Warnings, verdict.Saved(nil, nil, time.Now()).String())
	}
	for _, v := range volumes {
		for _, f := range verdict.Exposure(snap, v, time.Now()) {
			seq.AddOnce(&d.Warnings, f.String())
		}
	}
}
