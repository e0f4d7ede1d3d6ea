package effects

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/routing/tags"
)

// maxNamed limits how many routes the warnings of one write name.
const maxNamed = 10

// Guarded returns the namespaces in which a write could open an address.
func Guarded(snap *state.Snapshot) (namespaces []string) {
	for e := range snap.GuardedRoutes("") {
		namespaces = append(namespaces, e.Namespace)
	}
	return slices.Compact(namespaces)
}

// mayDiffer reports whether a write may have changed a route. Rows are immutable, but those of tags follow their job later.
func mayDiffer(before, after *state.Snapshot) bool {
	usesTags := before.IngressSettings().Tags || after.IngressSettings().Tags
	newDomain := before.IngressSettings().Domain != after.IngressSettings().Domain
	return usesTags || newDomain || len(state.Diff(before, after, state.TableRoutes)) > 0
}

// Openings returns the addresses of some namespaces that admit more people after a write.
func Openings(before, after *state.Snapshot, namespaces ...string) (found []routing.Opening) {
	for _, namespace := range namespaces {
		found = append(found, routing.Openings(expectedRoutes(before, namespace), expectedRoutes(after, namespace))...)
	}
	return found
}

// CheckRoutes refuses a write that opens an address without saying so.
func CheckRoutes(before, after *state.Snapshot, namespaces ...string) error {
	if len(namespaces) == 0 || !mayDiffer(before, after) {
		return nil
	}
	for _, namespace := range seq.Select(Guarded(before), func(name string) bool { return slices.Contains(namespaces, name) }) {
		if err := checkLostSettings(before, after, namespace); err != nil {
			return err
		}
		for _, o := range Openings(before, after, namespace) {
			if cure := unasked(before, after, o); cure != "" {
				return model.Errorf(model.CodeConflict, "nothing was changed, because afterwards %s. %s", o, cure)
			}
		}
	}
	return nil
}

// CheckDeletion refuses to delete one job by name if an address would then admit more people. Unlike a file, that command says
// nothing about the rest of its app.
func CheckDeletion(before, after *state.Snapshot, namespace, id string) error {
	if opened := Openings(before, after, namespace); len(opened) > 0 {
		return model.Errorf(model.CodeConflict, "nothing was changed, because afterwards %s. %s", opened[0], instead(id))
	}
	return nil
}

func instead(id string) string {
	return fmt.Sprintf("Stop job %q instead, and the address answers 503. To delete it, first give the address another guarded or closed route, "+
		"remove the open route, or run the job without its guard", id)
}

// unasked returns how to say that an opening is meant, or "" if the write has said that. A file speaks for the guards of its own app.
func unasked(before, after *state.Snapshot, o routing.Opening) (cure string) {
	was, now := before.Job(o.Was.Namespace, o.Was.JobID), after.Job(o.Now.Namespace, o.Now.JobID)
	if o.Was.JobID == o.Now.JobID && was == now && o.Was.Generated && !o.Now.Generated {
		return "That name has its guard only while it is below the cluster's domain: first give it one of its own, or remove it"
	}
	if o.Was.JobID == o.Now.JobID {
		return ""
	}
	hasRoute := func(snap *state.Snapshot, e *routing.Entry) bool {
		return slices.ContainsFunc(expectedRoutes(snap, e.Namespace), func(other *routing.Entry) bool {
			return other.JobID == e.JobID && other.Host == e.Host && other.Route.Path == e.Route.Path
		})
	}
	ofOneFile := was != nil && now != nil && apps.NameOf(was) == apps.NameOf(now) && len(guardSettings(was)) == 0
	takesFromLogin := o.Was.Route.Login != nil && !hasRoute(before, o.Now) && hasRoute(after, o.Was)
	switch {
	case ofOneFile:
	case was != nil && after.Job(was.Namespace, was.ID) == nil:
		return instead(was.ID)
	case takesFromLogin:
		return fmt.Sprintf("Give that route the same login, or first make %s an open path of the login of %s", o.Now.Route.Path, o.Was.Owner())
	case o.Was.Service == o.Now.Service && hasRoute(before, o.Now):
		return fmt.Sprintf("That leads to the same service: first guard or remove its route, or take the guard out of %s", o.Was.Owner())
	}
	return ""
}

func guardSettings(job *model.Job) []*model.Setting {
	return seq.Select(job.Settings, func(s *model.Setting) bool { return apps.IsGuard(s.Kind) })
}

// checkLostSettings refuses a write that opens an app by renaming a service, whose login or password is a setting and would end
// with it. The new service may also have a new address.
func checkLostSettings(before, after *state.Snapshot, namespace string) error {
	for job := range before.JobsIn(namespace) {
		for _, s := range guardSettings(job) {
			if now := after.Job(namespace, job.ID); now != nil && hasUnit(now, s) {
				continue
			}
			app := apps.NameOf(job)
			old, next := Guards(before, namespace, app), Guards(after, namespace, app)
			for _, address := range seq.SortedKeys(next) {
				if guard, had := old[address]; next[address] == "" && (guard != "" || !had) {
					return model.Errorf(model.CodeConflict, "%s would be open to everybody, because the %s would end with the service %s: "+
						"write it into the file, or first end it with steppe domain add %s",
						address, apps.Describe(s), job.ID, hint.InNamespace(namespace, app))
				}
			}
		}
	}
	return nil
}

func hasUnit(job *model.Job, s *model.Setting) bool {
	_, found := apps.UnitOf(job, s.Group, s.Task)
	return found
}

// Guards returns for each address of an app a text that stands for whom it admits, which is "" for everybody.
func Guards(snap *state.Snapshot, namespace, app string) map[string]string {
	all := map[string]string{}
	for _, job := range snap.Target(namespace, app).Jobs {
		for e := range snap.RoutesOfJob(job.Namespace, job.ID) {
			var text []byte
			if r := e.Route; r.Guarded() {
				text, _ = json.Marshal([]any{r.Login, r.BasicAuth, r.ForwardAuth, r.Allow}) // these are plain data
			}
			all[e.Host+e.Route.Path] = string(text)
		}
	}
	return all
}

// Warnings names the addresses that a write of a job has opened, and other jobs' routes that have lost a middleware with it.
func Warnings(before, after *state.Snapshot, namespace, jobID string) (warnings []string) {
	usesTags := func(job *model.Job) bool { return job != nil && before.IngressSettings().Tags && tags.Uses(job) }
	hadTags := usesTags(before.Job(namespace, jobID))
	hasNewRows := !slices.Equal(slices.Collect(before.RoutesOfJob(namespace, jobID)), slices.Collect(after.RoutesOfJob(namespace, jobID)))
	if (hasNewRows || hadTags || usesTags(after.Job(namespace, jobID))) && before.HasGuardedRoutes(namespace) {
		warnings = seq.Map(Openings(before, after, namespace), routing.Opening.String)
	}
	if hadTags {
		served := seq.Select(expectedRoutes(after, namespace), (*routing.Entry).Served)
		for _, e := range expectedRoutes(before, namespace) {
			stays := slices.ContainsFunc(served, func(other *routing.Entry) bool { return other.JobID == e.JobID && other.Origin == e.Origin })
			if e.JobID != jobID && e.Served() && !stays {
				warnings = append(warnings, fmt.Sprintf("%s%s of job %q is no longer served, because it uses a middleware in the tags of %q: "+
					"define it in its own tags", e.Host, e.Route.Path, e.JobID, jobID))
			}
		}
	}
	return seq.Abridge(warnings, maxNamed)
}

// expectedRoutes returns a namespace's ingress routes, including those that the leader has yet to derive from its jobs' Traefik or Fabio tags.
func expectedRoutes(snap *state.Snapshot, namespace string) []*routing.Entry {
	entries := seq.Select(apps.MarkedRoutes(snap, namespace), func(e *routing.Entry) bool {
		return e.Origin == "" || !routing.Publishes(snap.Job(namespace, e.JobID))
	})
	settings := snap.IngressSettings()
	if !settings.Tags {
		return entries
	}
	shared := snap.Middlewares(namespace)
	for job := range snap.JobsWith(state.Tagged, namespace) {
		if !routing.Publishes(job) {
			continue
		}
		tagged, _ := tags.Entries(job, shared)
		for _, e := range tagged {
			e.Namespace, e.JobID = namespace, job.ID
			if e.Host == "" && e.Served() {
				e.Host, e.Generated = routing.GeneratedHost(settings.Domain, namespace, e.Service), true
			}
			entries = append(entries, apps.MarkGenerated(snap, e))
		}
	}
	return entries
}
