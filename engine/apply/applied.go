package apply

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"slices"
	"sync"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/api/convert/kubernetes"
	"github.com/steppe-project/steppe/engine/apply/workload"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
)

// cluster implements kubernetes.Cluster with the API, for one conversion.
type cluster struct {
	ctx     context.Context
	client  *api.Client
	objects *objectIndex
	pruned  []string
	items   map[string]map[string]string // cached items of variables and records
	err     error                        // the first error from reading variables or jobs
}

// Records implements kubernetes.Cluster. It omits workloads whose jobs have been stopped or purged.
func (c *cluster) Records(namespace string) ([]*model.Variable, error) {
	records, err := c.storedRecords(namespace)
	if err != nil || len(records) == 0 {
		return nil, err
	}
	jobs, _, err := c.client.Jobs().List(c.ctx, &api.Query{Namespace: namespace})
	runs := map[string]bool{}
	for _, j := range jobs {
		runs[j.ID] = !j.Stop
	}
	return slices.DeleteFunc(records, func(v *model.Variable) bool {
		id := v.Items[kubernetes.RecordJob]
		return v.Items == nil || id != "" && !runs[id] && v.Items[kubernetes.RecordWaiting] == ""
	}), cmp.Or(err, c.err)
}

// storedRecords returns the records of all Kubernetes objects applied in a namespace, oldest first.
func (c *cluster) storedRecords(namespace string) ([]*model.Variable, error) {
	if _, err := c.objects.list(c.ctx, namespace); err != nil {
		return nil, err
	}
	records := c.objects.records(namespace)
	for _, v := range records {
		c.items[keyOf(namespace, v.Path)] = v.Items
	}
	return records, nil
}

// unlessAbsent returns nil for "not found" and "permission denied", and any other error unchanged.
func unlessAbsent(err error) error {
	if notFound(err) || model.CodeOf(err) == model.CodeDenied {
		return nil
	}
	return err
}

// Items implements kubernetes.Cluster. It caches each variable.
func (c *cluster) Items(namespace, path string) map[string]string {
	key := keyOf(namespace, path)
	if _, read := c.items[key]; !read {
		v, _, err := c.client.Variables().Get(c.ctx, path, &api.Query{Namespace: namespace})
		c.items[key] = nil
		c.err = cmp.Or(c.err, unlessAbsent(err))
		if err == nil {
			c.items[key] = v.Items
		}
	}
	return c.items[key]
}

// Pruned implements kubernetes.Cluster.
func (c *cluster) Pruned(namespace, path string) bool {
	return slices.Contains(c.pruned, keyOf(namespace, path))
}

// conversion converts a command's manifests together with the objects already in the cluster.
type conversion struct {
	sources []convert.Source
	options convert.Options
	pruned  []string
	outcome [sha256.Size]byte
	failure error // of the first lookup in the Kubernetes API that has failed
}

// run converts the manifests, and returns a digest of what is to be written.
func (v *conversion) run(ctx context.Context, objects *objectIndex) (r *kubernetes.Applied, c *cluster, digest [sha256.Size]byte, err error) {
	c = &cluster{ctx: ctx, client: objects.o.Client, objects: objects, pruned: v.pruned, items: map[string]map[string]string{}}
	if r, err = kubernetes.Apply(v.sources, v.options, c); err != nil {
		return nil, nil, digest, err
	}
	files := seq.Map(r.Jobs, func(j *convert.Job) []byte { return j.HCL })
	text, err := json.Marshal([]any{files, r.Policies, r.Records, r.Count(convert.Refused)})
	return r, c, sha256.Sum256(text), cmp.Or(err, c.err, v.failure)
}

// holds reports whether converting again with the cluster's newer objects gives the same result. The receiver is nil if there
// are no manifests.
func (v *conversion) holds(ctx context.Context, objects *objectIndex) bool {
	if v == nil {
		return true
	}
	_, _, digest, err := v.run(ctx, objects)
	return err == nil && digest == v.outcome
}

// manifests converts Kubernetes sources together with the objects already applied to the cluster.
func (s *Set) manifests(ctx context.Context, sources []convert.Source, o convert.Options) (_ *convert.Result, err error) {
	if s.options.converts {
		return convertWatched(kubernetes.Convert, sources, o)
	}
	if _, err := s.objects.list(ctx, namespaceOf(s.o)); err != nil {
		return nil, err
	}
	o.InCluster, o.Waits = true, true
	o.ClusterObjects = s.clusterObjects(ctx)
	o.ServedClasses = sync.OnceValues(func() ([]string, bool) { return s.servedClasses(ctx) })
	o.Defined = func(apiVersion, kind string) bool { return s.isDefined(ctx, apiVersion, kind) }
	s.conversion = &conversion{sources: sources, options: o}
	if s.options.Prune {
		if s.conversion.pruned, err = s.unwanted(ctx); err != nil {
			return nil, err
		}
	}
	r, c, digest, err := s.conversion.run(ctx, s.objects)
	if err != nil {
		return nil, err
	}
	s.conversion.outcome = digest
	for _, j := range r.Jobs {
		s.decide(c, r, j)
	}
	r.Jobs = slices.DeleteFunc(r.Jobs, func(j *convert.Job) bool { return j.HCL == nil })
	s.custom = r.Custom
	s.records, s.recorded, s.earlierPolicies = r.Records, c.items, r.EarlierPolicies
	return &r.Result, c.err
}

// decide chooses which job file, if any, to register for a job that was converted from a Kubernetes workload.
func (s *Set) decide(c *cluster, r *kubernetes.Applied, j *convert.Job) {
	w, record := r.Workloads[j], r.Affected[j]
	now, edit := workload.State{}, &workload.Edit{Whole: true}
	if record != nil {
		now, edit = c.state(record), nil
	} else if w.Before != nil && (w.Kind == "Job" || w.Kind == "Pod") { // it must not run again for the settings that its job lacks
		isOwn := func(v *model.Variable) bool {
			return v.Namespace == j.Namespace && v.Items[kubernetes.RecordJob] == j.ID
		}
		if own := seq.Find(slices.Values(r.Records), isOwn); own != nil {
			now = c.state(own)
		}
	}
	d, err := workload.Decide(&w, now, edit)
	if err != nil {
		r.Note(j.From, convert.Refused, "%v", err)
	}
	j.HCL = d.File
	s.decided[keyOf(j.Namespace, j.ID)] = decision{d, record != nil}
	if record != nil && now.Row.Waiting != d.Waiting {
		s.affected = append(s.affected, record)
	}
}

// decision is the planned change to a Kubernetes workload's job. affected is true if the workload is not in the applied files,
// but is affected by objects that are.
type decision struct {
	workload.Decision
	affected bool
}

// state reads the cluster's current state of the Kubernetes workload that record describes.
func (c *cluster) state(record *model.Variable) workload.State {
	stored, q := c.items[keyOf(record.Namespace, record.Path)], &api.Query{Namespace: record.Namespace}
	row, _ := kube.FromRecord(record) // cannot fail: the converter has just produced this record
	row.Memo, row.Waiting = stored, stored[kubernetes.RecordWaiting]
	now := workload.State{Row: row}
	job, _, err := c.client.Jobs().Get(c.ctx, row.Job, q)
	if err == nil {
		now.Job = job
		var text *model.JobSubmission
		if text, _, err = c.client.Jobs().Submission(c.ctx, job.ID, job.Version, q); text != nil {
			now.Source = text.Source
		}
	}
	c.err = cmp.Or(c.err, unlessAbsent(err))
	return now
}
