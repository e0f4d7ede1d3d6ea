package apply

import (
	"context"
	"slices"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// survey has what the parts of a set read of the cluster, so that it is read once for all of them.
type survey struct {
	images     map[string]*ImageIndex
	network    *networkIndex
	neighbours map[string]*neighbours
	// reserved has the jobs and projects that the files are about to make, by their namespaces.
	reserved map[string]*neighbours
	// jobs are those of all namespaces, with their meta. They are nil until they are read.
	jobs []*model.JobListStub
}

// neighbours are the Compose projects and the jobs of a namespace.
type neighbours struct {
	records []*projectRecord
	// whole has those of the jobs that were needed, by ID.
	jobs  []*model.JobOutline
	whole map[string]*model.Job
}

func (v *survey) imagesFor(ctx context.Context, o *Session, pull bool) *ImageIndex {
	if v.images[namespaceOf(o)] == nil {
		seq.Put(&v.images, namespaceOf(o), o.Images(ctx, pull))
	}
	return v.images[namespaceOf(o)]
}

func (v *survey) allJobs(ctx context.Context, client *api.Client) (_ []*model.JobListStub, err error) {
	if v.jobs == nil {
		v.jobs, _, err = client.Jobs().List(ctx, &api.Query{Namespace: model.AllNamespaces, Params: map[string]string{"meta": "true"}})
	}
	return v.jobs, err
}

func (v *survey) reservedIn(namespace string) *neighbours {
	if v.reserved[namespace] == nil {
		seq.Put(&v.reserved, namespace, &neighbours{})
	}
	return v.reserved[namespace]
}

func (v *survey) reserveJob(namespace string, job *model.JobOutline) {
	in := v.reservedIn(namespace)
	in.jobs = append(in.jobs, job)
}

// reserve notes the jobs that a set has converted, and its project if that is new.
func (v *survey) reserve(s *Set) {
	for _, job := range s.bundle.Parsed() {
		v.reserveJob(job.Namespace, job.Outline())
	}
	if s.place != nil && s.place.before == nil {
		in := v.reservedIn(namespaceOf(s.o))
		in.records = append(in.records, &s.place.projectRecord)
	}
}

// planned returns the reserved jobs of a namespace that it does not have yet.
func (v *survey) planned(namespace string) []*model.JobOutline {
	exists := map[string]bool{}
	for _, job := range v.neighbours[namespace].jobs {
		exists[job.ID] = true
	}
	return slices.DeleteFunc(slices.Clone(v.reservedIn(namespace).jobs), func(job *model.JobOutline) bool { return exists[job.ID] })
}
