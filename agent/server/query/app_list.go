package query

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/apps/releases"
	"github.com/steppe-project/steppe/agent/server/apps/settings"
	"github.com/steppe-project/steppe/agent/server/security/secrets"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/apps/overview"
	"github.com/steppe-project/steppe/model/builds"
	"github.com/steppe-project/steppe/model/images"
	"github.com/steppe-project/steppe/model/reach"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/standing"
	"github.com/steppe-project/steppe/model/verdict"
)

var overviewTables = slices.Concat(appTables, []state.Table{
	state.TableApps, state.TableReleases, state.TableSources, state.TableBuilds, state.TableRoutes, state.TableCertificates,
	state.TableJobSummary, state.TableAllocs, state.TableDeployments,
})

// appParts are the rows that belong to one app. Any of them may be missing.
type appParts struct {
	namespace, name string
	jobs            []*model.Job
	record          *apps.Definition
	source          *repos.Source
	build           *builds.Build // the newest
	released        bool
}

// appIndex has apps by namespace and name.
type appIndex map[model.NamespacedID]*appParts

func (index appIndex) add(namespace, name string) *appParts {
	id := model.NamespacedID{Namespace: namespace, ID: name}
	if index[id] == nil {
		index[id] = &appParts{namespace: namespace, name: name}
	}
	return index[id]
}

// indexApps finds the apps of a namespace, or with "" of all, in one pass over each table. With a name, it is complete only for that app.
func indexApps(snap *state.Snapshot, namespace, name string) appIndex {
	index, scope := appIndex{}, state.Range{Namespace: namespace}
	jobs, records, releases := snap.Jobs(scope), snap.Apps(state.Range{Namespace: namespace, Prefix: name}), snap.AllReleases()
	if name != "" {
		jobs, releases = snap.JobsOfApp(namespace, name), slices.Values(snap.Releases(namespace, name))
	}
	helpers := map[model.NamespacedID]bool{} // the jobs that fetch and build code
	for s := range seq.Filter(snap.Sources(scope), func(s *repos.Source) bool { return s.Files == nil }) {
		index.add(s.Namespace, s.App).source = s
		for _, b := range s.Branches() {
			helpers[model.NamespacedID{Namespace: s.Namespace, ID: b.Job}] = true
		}
	}
	for b := range snap.Builds(scope) {
		helpers[model.NamespacedID{Namespace: b.Namespace, ID: b.JobID()}] = true
	}
	for job := range jobs {
		if job.ParentID == "" && job.ActsFor == nil && !helpers[model.NamespacedID{Namespace: job.Namespace, ID: job.ID}] {
			app := index.add(job.Namespace, apps.NameOf(job))
			app.jobs = append(app.jobs, job)
		}
	}
	for d := range records {
		index.add(d.Namespace, d.Name).record = d
	}
	for r := range releases {
		if r.Deleted == 0 && (namespace == "" || r.Namespace == namespace) {
			index.add(r.Namespace, r.App).released = true
		}
	}
	index.addBuilds(snap, scope)
	return index
}

// addBuilds gives each app the newest build of an image that it runs, or that is named after it.
func (index appIndex) addBuilds(snap *state.Snapshot, scope state.Range) {
	newest := map[model.NamespacedID]*builds.Build{}
	for b := range snap.Builds(scope) {
		if id := imageID(b.Namespace, b.Name); newest[id] == nil || b.CreateIndex > newest[id].CreateIndex {
			newest[id] = b
		}
	}
	for _, app := range index {
		names := seq.Map(apps.Units(app.jobs...), apps.Unit.Image)
		if len(names) == 0 {
			names = []string{"localhost/" + app.name}
		}
		for _, image := range names {
			if b := newest[imageID(app.namespace, image)]; b != nil && (app.build == nil || b.CreateIndex > app.build.CreateIndex) {
				app.build = b
			}
		}
	}
}

func imageID(namespace, image string) model.NamespacedID {
	name, _, _ := strings.Cut(image, "@")
	return model.NamespacedID{Namespace: namespace, ID: strings.TrimSuffix(strings.TrimSuffix(name, ":latest"), images.AppTag)}
}

func (p *appParts) databases() []string {
	if p.record != nil && p.record.Waiting != nil {
		return apps.DatabasesOf(append(slices.Clip(p.jobs), p.record.Waiting)...)
	}
	return apps.DatabasesOf(p.jobs...)
}

func (p *appParts) kind() overview.Kind {
	has := func(key string) bool {
		return slices.ContainsFunc(p.jobs, func(job *model.Job) bool { return job.Meta[key] != "" })
	}
	switch {
	case len(p.jobs) == 0:
		return ""
	case has(apps.MetaProcess):
		return overview.Code
	case has(model.MetaSet):
		return overview.Files
	case has(apps.MetaDatabase):
		return overview.Database
	}
	return overview.Job
}

func (q *Queries) appList(ctx context.Context, r *msg.StatusRequest) (*msg.AppListResponse, error) {
	return run(ctx, q, &r.QueryOptions, table(overviewTables...), func(snap *state.Snapshot) (res result[msg.AppListResponse], err error) {
		rows := slices.Collect(masked(ctx, q, &r.QueryOptions, slices.Values(q.listApps(ctx, snap, namespaceOf(&r.QueryOptions), r.Prefix))))
		res.resp, res.index = &msg.AppListResponse{}, tableIndex(snap, overviewTables...)
		res.resp.Apps, res.next, err = pageOf(rows, &r.QueryOptions, func(s *overview.Summary) string { return s.Namespace + " " + s.Name })
		return res, err
	})
}

// listApps returns the apps that the caller may read, in no order.
func (q *Queries) listApps(ctx context.Context, snap *state.Snapshot, namespace, prefix string) (rows []*overview.Summary) {
	index, who, nodes := indexApps(snap, namespace, ""), rpc.PrincipalOf(ctx), ingressNodes(snap, false)
	attached := map[model.NamespacedID]bool{}
	for _, app := range index {
		for _, name := range app.databases() {
			attached[model.NamespacedID{Namespace: app.namespace, ID: name}] = true
		}
	}
	for id, app := range index {
		switch owner := previewOf(snap, app.namespace); {
		case !strings.HasPrefix(app.name, prefix) || !readJob.Allows(who, app.namespace):
		case attached[id] && app.kind() == overview.Database:
		case owner != "" && namespace == "" && readJob.Allows(who, owner): // the row of its app counts it
		default:
			history := &releases.History{}
			if app.released { // working one out for each of many plain jobs would take long
				history = releases.HistoryOfJobs(snap, app.namespace, app.name, app.jobs)
			}
			rows = append(rows, app.summary(snap, q.cfg.Secrets, history, &nodes))
		}
	}
	return rows
}

// previewOf returns the namespace of the app whose preview a namespace holds, or "".
func previewOf(snap *state.Snapshot, namespace string) string {
	owner, _, _ := strings.Cut(repos.OwnerOf(snap.Namespace(namespace)), "/")
	return owner
}

func newestRelease(h *releases.History) *apps.Release {
	if len(h.Records) == 0 {
		return nil
	}
	return releases.View(h.Records[len(h.Records)-1])
}

// processRow is a job's row without what every good rollout goes through: canaries that are promoted without the user, and new
// instances whose checks do not pass yet. A process that keeps crashing is in trouble also between its crashes.
func processRow(snap *state.Snapshot, job *model.Job) standing.JobRow {
	allocs, d := stubsOf(snap, job), newestDeployment(snap, job)
	standing.HideStarts(allocs, d)
	row := standing.NewJobRow(job, allocs, snap.JobSummary(job.Namespace, job.ID), d)
	if row.Deployment != nil {
		row.Deployment.AwaitsPromotion = slices.ContainsFunc(d.UnpromotedGroups(), func(g string) bool { return !d.TaskGroups[g].AutoPromote })
	}
	if cause := crashLoop(allocs, time.Now()); cause != "" && row.Standing.Word == model.JobStatusRunning {
		row.Standing = standing.Standing{Word: standing.Degraded, Cause: "it keeps crashing: " + cause}
	}
	if apps.Replicated(job) && !job.Stop && row.Deployment == nil {
		row.Standing = pairStanding(snap, job, row)
	}
	return row
}

// pairStanding says which of a database's two servers is in trouble, because its clients depend on the primary alone.
func pairStanding(snap *state.Snapshot, job *model.Job, row standing.JobRow) standing.Standing {
	if f := verdict.Job(snap, job, verdict.Passing, "", time.Now()); f.Code != "" {
		return standing.Standing{Word: standing.Degraded, Cause: "it has no primary that serves: " + f.Cause}
	}
	if s := standing.OfProcess(row); s.Troubled() || s.Word == standing.Starting {
		return standing.Standing{Word: standing.Degraded, Cause: "its primary serves without a replica: " + cmp.Or(s.Cause, s.Word)}
	}
	return row.Standing
}

// crashLoop returns the last cause of a task that is in a crash loop, or "".
func crashLoop(allocs []*model.AllocListStub, now time.Time) string {
	for _, a := range allocs {
		if !standing.Live(a) || a.DesiredStatus != model.DesiredRun {
			continue
		}
		for _, task := range a.TaskStates {
			if verdict.Loops(task, now) {
				return standing.LastCrash(task)
			}
		}
	}
	return ""
}

func (p *appParts) summary(snap *state.Snapshot, keys *secrets.Handlers, history *releases.History, nodes *routing.Nodes) *overview.Summary {
	s := &overview.Summary{Namespace: p.namespace, Name: p.name, Kind: p.kind(), Databases: p.databases(), URLs: urlsOf(snap, p.jobs, nodes)}
	facts := standing.AppFacts{Release: newestRelease(history), Build: p.build, Repository: p.source}
	var names []string
	for _, job := range p.jobs {
		row := processRow(snap, job)
		facts.Jobs = append(facts.Jobs, row)
		facts.Obstacle = cmp.Or(facts.Obstacle, volumeProblem(snap, job), verdict.Reach(snap, job, nodes).Cause)
		names = append(names, seq.Map(row.Images, overview.ShortImage)...)
		s.Jobs = append(s.Jobs, job.ID)
		s.ChangeTime = max(s.ChangeTime, job.SubmitTime)
		s.Running += row.Running
		if row.Standing.Word != standing.Complete {
			s.Wanted += row.Wanted
		}
	}
	for _, name := range s.Databases {
		if job := snap.Job(p.namespace, name); job != nil {
			facts.Databases = append(facts.Databases, processRow(snap, job))
			facts.Obstacle = cmp.Or(facts.Obstacle, volumeProblem(snap, job), p.lockedOut(snap, keys, job))
		}
	}
	s.Standing = facts.Standing()
	s.ChangeTime = max(s.ChangeTime, cmp.Or(facts.Release, &apps.Release{}).CreateTime, cmp.Or(p.record, &apps.Definition{}).CreateTime)
	if live := history.Live(); live != nil {
		s.Release = live.Number
	}
	switch {
	case p.source != nil:
		s.Source, s.Previews = p.source.Repository, len(p.source.Previews)
		s.ChangeTime = max(s.ChangeTime, p.source.Main.SeenTime)
	case s.Kind == overview.Code && previewOf(snap, p.namespace) == "" && slices.Contains(names, "code of "+p.name):
		s.Source = "uploaded code"
	default:
		slices.Sort(names)
		s.Source = strings.Join(seq.Abridge(slices.Compact(names), 3), ", ")
	}
	return s
}

func volumeProblem(snap *state.Snapshot, job *model.Job) string {
	for a := range snap.AllocsByJob(job.Namespace, job.ID) {
		if problem, _ := snap.VolumeProblem(a); problem != "" {
			return problem
		}
	}
	return ""
}

// lockedOut says why one of the app's jobs cannot get into a database, or returns "".
func (p *appParts) lockedOut(snap *state.Snapshot, keys *secrets.Handlers, database *model.Job) string {
	for _, job := range p.jobs {
		if job.Stop || !slices.Contains(apps.DatabasesOf(job), database.ID) {
			continue
		}
		if obstacles := settings.Obstacles(snap, keys, database, job); len(obstacles) > 0 {
			return "its database " + database.ID + ": " + obstacles[0]
		}
	}
	return ""
}

// urlsOf returns the addresses at which jobs are served. Those that their owner has chosen come first, unless they redirect.
func urlsOf(snap *state.Snapshot, jobs []*model.Job, nodes *routing.Nodes) []string {
	var chosen, others []string
	seen := map[string]bool{"": true}
	for _, job := range jobs {
		for e := range seq.Filter(snap.RoutesOfJob(job.Namespace, job.ID), (*routing.Entry).Served) {
			url := strings.TrimSuffix(nodes.URL(e, certificateOf(snap, e)), "/")
			switch {
			case seen[url]:
			case e.Generated || e.Route.Redirect != nil || reach.OfHost(e.Host) == reach.Machines:
				others = append(others, url)
			default:
				chosen = append(chosen, url)
			}
			seen[url] = true
		}
	}
	return append(chosen, others...)
}
