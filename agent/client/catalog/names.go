package catalog

import (
	"maps"
	"slices"
	"strings"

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
}

func newNameView() nameView {
	return nameView{jobs: map[model.NamespacedID]*msg.CatalogJob{}, declarers: map[plugins.ServiceName][]*msg.CatalogJob{}}
}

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

// networksOf returns those on which a service's bare name resolves, or nil for all.
func (v *view) networksOf(name plugins.ServiceName, s *service) []string {
	jobs := v.names.declarers[name]
	if len(jobs) == 0 { // a name with a ${...} is known only from its instances
		for _, id := range seq.SortedKeys(s.endpoints) {
			if job := v.names.jobs[model.NamespacedID{Namespace: name.Namespace, ID: s.endpoints[id].JobID}]; job != nil && job.Networks != nil {
				seq.AddOnce(&jobs, job)
			}
		}
	}
	switch {
	case v.policy.boundaries == nil, slices.ContainsFunc(jobs, func(job *msg.CatalogJob) bool { return job.Networks == nil }):
		return nil
	case len(jobs) == 0: // as for a service of Kubernetes
		return []string{reach.Shared}
	}
	return slices.Concat(seq.Map(jobs, func(job *msg.CatalogJob) []string { return job.Networks })...)
}

func (v *view) zones() []plugins.Zone {
	b := v.policy.boundaries
	if b == nil {
		return nil
	}
	return seq.Map(b.Domains, func(d reach.Domain) plugins.Zone {
		return plugins.Zone{Name: strings.ToLower(d.Namespace), Open: b.IsOpen(d.Namespace), Trusted: b.ReachAll, Public: d.Public}
	})
}
