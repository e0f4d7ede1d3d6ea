package query

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/apps/releases"
	"github.com/steppe-project/steppe/agent/server/apps/settings"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/apps/overview"
	"github.com/steppe-project/steppe/model/standing"
	"github.com/steppe-project/steppe/model/verdict"
)

func (q *Queries) appStatus(ctx context.Context, r *msg.IDQuery) (*msg.AppStatusResponse, error) {
	return run(ctx, q, &r.QueryOptions, table(overviewTables...), func(snap *state.Snapshot) (result[msg.AppStatusResponse], error) {
		status, err := q.statusOfApp(snap, r.RequestNamespace(), r.ID)
		return result[msg.AppStatusResponse]{&msg.AppStatusResponse{Status: status}, tableIndex(snap, overviewTables...), ""}, err
	})
}

// findApp looks an app up by its name, or else by that of a job or service.
func findApp(snap *state.Snapshot, namespace, name string) (*appParts, error) {
	if namespace == model.AllNamespaces {
		return nil, model.Errorf(model.CodeInvalid, `the app %q needs one namespace, not "*"`, name)
	}
	index, id := indexApps(snap, namespace, name), model.NamespacedID{Namespace: namespace, ID: name}
	if index[id] == nil {
		target, err := snap.FindTarget(namespace, name)
		if err == nil {
			index, id.ID = indexApps(snap, namespace, target.App), target.App
		} else if model.CodeOf(err) != model.CodeNotFound {
			return nil, err
		}
	}
	if index[id] == nil {
		return nil, model.Errorf(model.CodeNotFound, "namespace %q has no app %q: see steppe app list", namespace, name)
	}
	return index[id], nil
}

func (q *Queries) statusOfApp(snap *state.Snapshot, namespace, name string) (*overview.Status, error) {
	app, err := findApp(snap, namespace, name)
	if err != nil {
		return nil, err
	}
	history := releases.HistoryOfJobs(snap, namespace, app.name, app.jobs)
	s := &overview.Status{
		Summary: *app.summary(snap, q.cfg.Secrets, history, new(ingressNodes(snap, false))), Settings: apps.App{Namespace: namespace, Name: app.name},
		Build: app.build, Newest: newestRelease(history), Processes: processesOf(snap, app), PreviewOf: previewOf(snap, namespace),
		DatabaseStandings: map[string]standing.Standing{},
	}
	// An app without jobs may have no settings, and its name may then be that of another app's service.
	if view, err := settings.View(snap, q.cfg.Secrets, namespace, app.name); err == nil && view.Name == app.name {
		s.Settings = *view
	} else if len(app.jobs) > 0 {
		return nil, err
	}
	if live := history.Live(); live != nil {
		s.Live = releases.View(live)
	}
	if app.source != nil {
		s.Repository = sourceView(snap, app.source)
	}
	for _, database := range s.Databases {
		if job := snap.Job(namespace, database); job != nil {
			s.DatabaseStandings[database] = standing.OfProcess(processRow(snap, job))
			s.Outage = cmp.Or(s.Outage, verdict.Outage(snap, job, time.Now()).Cause)
		}
	}
	for _, job := range app.jobs {
		s.Outage = cmp.Or(s.Outage, verdict.Outage(snap, job, time.Now()).Cause)
		for _, region := range job.Multiregion.Names() {
			seq.AddOnce(&s.Regions, region)
		}
	}
	return s, nil
}

func processesOf(snap *state.Snapshot, app *appParts) (processes []overview.Process) {
	target, current := &apps.Target{App: app.name, Jobs: app.jobs}, currentAllocs(snap)
	for _, job := range app.jobs {
		row, allocs := processRow(snap, job), stubsOf(snap, job)
		slices.SortFunc(allocs, standing.CompareInstances)
		for _, g := range job.TaskGroups {
			service := target.Label(apps.Unit{Job: job, Group: g, Task: apps.MainTask(g)})
			p := overview.Process{
				Name: cmp.Or(job.Meta[apps.MetaProcess], service), Service: service, Job: row, Group: g.Name, Standing: standing.OfProcess(row),
			}
			var own []*model.AllocListStub
			for _, a := range allocs {
				if a.TaskGroup == g.Name && current(snap.Alloc(a.ID)) {
					own = append(own, a)
					p.Instances = append(p.Instances, standing.NewAllocRow(a))
				}
			}
			alone := *job
			alone.TaskGroups = []*model.TaskGroup{g}
			if p.Standing.Word != standing.Complete {
				counts := standing.NewJobRow(&alone, own, snap.JobSummary(job.Namespace, job.ID), nil)
				p.Wanted, p.Running = counts.Wanted, counts.Running
			}
			processes = append(processes, p)
		}
	}
	return processes
}
