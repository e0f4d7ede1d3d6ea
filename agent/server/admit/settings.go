package admit

import (
	"cmp"
	"context"
	"slices"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/routing/tags"
	"github.com/steppe-project/steppe/model/verdict"
)

// settle gives a valid job the settings of its present version, and returns notes on them.
func (h *Handlers) settle(ctx context.Context, snap *state.Snapshot, r *msg.JobRegisterRequest, job *model.Job) ([]string, error) {
	if len(job.Settings) > apps.MaxSettings || slices.Contains(job.Settings, nil) {
		return nil, model.Errorf(model.CodeInvalid, "job %q would have %d settings, and the limit is %d: move some into its file",
			job.ID, len(job.Settings), apps.MaxSettings)
	}
	if r.Settled {
		return nil, nil
	}
	now := snap.Job(job.Namespace, job.ID)
	if job.ActsFor != nil {
		if now == nil || now.ActsFor == nil {
			return nil, model.Errorf(model.CodeInvalid, "job %q cannot act for another job: remove ActsFor, or use steppe cron add", job.ID)
		}
		job.ActsFor = now.ActsFor
	}
	if snap.ObjectOfJob(job.Namespace, job.ID) != nil { // it must match its Kubernetes manifest
		job.Settings = nil
		return nil, nil
	}
	notes := apps.Merge(job, now, r.Keep(now))
	if len(job.Settings) == 0 {
		return notes, nil
	}
	job.SettleOrder() // a volume for one instance at a time allows no canary
	if err := h.checkJob(ctx, snap, job); err != nil {
		return nil, model.Errorf(model.CodeOf(err), "with what was set by command (see steppe set %s): %w", apps.NameOf(job), err)
	}
	return notes, nil
}

// checkDatabase keeps another job from taking a database's place, which would leave its apps without their data.
func checkDatabase(job, now *model.Job) error {
	if now == nil || !verdict.IsDatabase(now) || verdict.IsDatabase(job) {
		return nil
	}
	return model.Errorf(model.CodeConflict, "the job %q is a database, which this would replace: choose another name, "+
		"change it with steppe set %[1]s, or first remove it with steppe job delete %[1]s", job.ID)
}

// checkDomains refuses a domain that is set by command beside routes in tags. It cannot copy their rules, and the tags of a
// service with a route of its own are not served.
func checkDomains(snap *state.Snapshot, job *model.Job) error {
	added := seq.Select(job.Settings, func(s *model.Setting) bool { return s.Kind == apps.KindDomain && s.File == "" })
	if len(added) == 0 || !tags.Uses(job) {
		return nil
	}
	plain := job.Copy()
	for _, s := range added {
		if u, found := apps.UnitOf(plain, s.Group, s.Task); found {
			u.Unset(s)
		}
	}
	shared := snap.Middlewares(job.Namespace)
	without, _ := tags.Entries(plain, shared)
	with, _ := tags.Entries(job, shared)
	const advice = "write the host into those tags instead, and if it is set already: steppe domain delete %[3]s %[2]s"
	switch {
	case slices.ContainsFunc(without, func(e *routing.Entry) bool { return e.Route.Guarded() }):
		return model.Errorf(model.CodeConflict, "the tags of job %q restrict who may use it, and the domain %s would get around that: "+advice,
			job.ID, added[0].Name, apps.NameOf(job))
	case len(with) < len(without) && snap.IngressSettings().Tags:
		return model.Errorf(model.CodeConflict, "the routes in the tags of job %q would end with the domain %s: "+advice,
			job.ID, added[0].Name, apps.NameOf(job))
	}
	return nil
}

// checkWaiting refuses a registration that would start an app without the settings in its record. Only a release takes those.
func checkWaiting(snap *state.Snapshot, job *model.Job) error {
	if job == nil || snap.Count(state.TableApps) == 0 {
		return nil
	}
	namespace, app := cmp.Or(job.Namespace, model.DefaultNamespace), apps.NameOf(job)
	if len(snap.App(namespace, app).WaitingJobs()) == 0 || snap.Job(namespace, job.ID) != nil {
		return nil
	}
	return model.Errorf(model.CodeConflict, "the app %q has settings for its first release, which this job would not get: "+
		"use steppe deploy -name %[1]s, or first run steppe app delete %[1]s", app)
}
