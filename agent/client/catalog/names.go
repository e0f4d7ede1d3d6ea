package catalog

import (
	"maps"
	"slices"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/reach"
	"github.com/steppe-project/steppe/plugins"
)

// nameView is the part of the catalogue that says for whom the short names of a service resolve.
type nameView struct {
	jobs      map[model.NamespacedID]*msg.CatalogJob
	declarers map[plugins.ServiceName][]*msg.CatalogJob
	// sharing has the namespaces with a policy that admits others.
	sharing map[string]bool
}

func newNameView() nameView {
	return nameView{jobs: map[model.NamespacedID]*msg.CatalogJob{}, declarers: map[plugins.ServiceName][]*msg.CatalogJob{}}
}

// applyNames follows the update of the policies.
func (v *view) applyNames(u *msg.CatalogUpdate) {
	for _, row := range u.Jobs {
		id := model.NamespacedID{Namespace: row.Namespace, ID: row.ID}
		if was := v.names.jobs[id]; was != nil {
			v.editDeclarers(was, func(all []*msg.CatalogJob) []*msg.CatalogJob {
				return slices.DeleteFunc(all, func(other *msg.CatalogJob) bool { return other == was })
			})
		}
		v.editDeclarers(row, func(all []*msg.CatalogJob) []*msg.CatalogJob { return append(all, row) })
		v.names.jobs[id] = row
		if len(row.Services) == 0 {
			delete(v.names.jobs, id)
		}
	}
	if len(u.Policies) == 0 {
		return
	}
	sharing := map[string]bool{}
	for _, p := range v.policy.policies {
		sharing[p.Namespace] = sharing[p.Namespace] || p.AdmitsOthers()
	}
	for name := range v.services {
		if sharing[name.Namespace] != v.names.sharing[name.Namespace] {
			v.changed[name] = true
		}
	}
	v.names.sharing = sharing
}

func (v *view) editDeclarers(job *msg.CatalogJob, edit func([]*msg.CatalogJob) []*msg.CatalogJob) {
	for _, service := range job.Services {
		name := plugins.ServiceName{Namespace: job.Namespace, Name: service}
		v.names.declarers[name] = edit(v.names.declarers[name])
		if len(v.names.declarers[name]) == 0 {
			delete(v.names.declarers, name)
		}
		if v.services[name] != nil {
			v.changed[name] = true
		}
	}
}

func (n *nameView) addTo(u *msg.CatalogUpdate) { u.Jobs = slices.Collect(maps.Values(n.jobs)) }

// describeNames sets the fields of a service that say for whom its short names resolve.
func (v *view) describeNames(s *plugins.Service) {
	b := v.policy.boundaries
	if b == nil {
		return
	}
	jobs := v.names.declarers[s.ServiceName]
	isForAll := slices.ContainsFunc(jobs, func(job *msg.CatalogJob) bool { return job.Networks == nil })
	if len(jobs) == 0 {
		s.Networks = []string{reach.Shared}
	} else if !isForAll {
		s.Networks = slices.Concat(seq.Map(jobs, func(job *msg.CatalogJob) []string { return job.Networks })...)
	}
	// A service that no job declares is one of Kubernetes, whose pods admit everybody.
	admitsOthers := !b.Enforced || len(jobs) == 0 || v.names.sharing[s.Namespace] ||
		slices.ContainsFunc(jobs, func(job *msg.CatalogJob) bool { return job.Public })
	switch {
	case b.IsOpen(s.Namespace):
	case admitsOthers:
		s.Ambiguous, s.Trusted = plugins.MeansNothing, b.ReachAll
	default:
		s.Ambiguous, s.Trusted = plugins.MeansDomain, b.ReachAll
	}
}
