package job

import (
	"cmp"
	"context"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/api/convert/kubernetes"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/rollout"
)

// cluster implements kubernetes.Cluster with the API, for one conversion.
type cluster struct {
	ctx    context.Context
	client *api.Client
	pruned map[string]string
	jobs   map[string]*model.JobListStub
	items  map[string]map[string]string
	err    error // the first error from reading variables or jobs
}

// Records implements kubernetes.Cluster. It omits workloads whose jobs have been stopped or purged.
func (c *cluster) Records(namespace string) (records []*model.Variable, err error) {
	list, _, err := c.client.Variables().List(c.ctx, &api.Query{Namespace: namespace, Prefix: kubernetes.Records})
	if len(list) == 0 {
		return nil, unlessAbsent(err)
	}
	jobs, _, err := c.client.Jobs().List(c.ctx, &api.Query{Namespace: namespace})
	for _, j := range jobs {
		c.jobs[keyOf(namespace, j.ID)] = j
	}
	slices.SortFunc(list, func(a, b *model.Variable) int { return cmp.Compare(a.CreateIndex, b.CreateIndex) })
	for _, v := range list {
		v.Items = c.Items(namespace, v.Path)
		id := v.Items[kubernetes.RecordJob]
		if j := c.jobs[keyOf(namespace, id)]; v.Items != nil && (id == "" || j != nil && !j.Stop) {
			records = append(records, v)
		}
	}
	return records, cmp.Or(err, c.err)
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
func (c *cluster) Pruned(namespace, path string) bool { return c.pruned[keyOf(namespace, path)] != "" }

// manifests converts Kubernetes sources together with the objects already applied to the cluster.
func (s *set) manifests(ctx context.Context, sources []convert.Source, o convert.Options) (_ *convert.Result, err error) {
	if s.unlisted != nil {
		r, err := convertKubernetes(sources, o)
		if err = cmp.Or(err, unlessAbsent(s.unlisted)); err == nil {
			s.o.Say("Only these files count, because the manifests of earlier commands cannot be read: %v", s.unlisted)
		}
		return r, err
	}
	c := &cluster{ctx: ctx, client: s.o.Client, jobs: map[string]*model.JobListStub{}, items: map[string]map[string]string{}}
	if s.options.prune {
		if c.pruned, err = s.unwanted(ctx); err != nil {
			return nil, err
		}
	}
	r, err := kubernetes.Apply(sources, o, c)
	if err != nil {
		return nil, err
	}
	r.Jobs = slices.DeleteFunc(r.Jobs, func(j *convert.Job) bool {
		s.reached[keyOf(j.Namespace, j.ID)] = r.Before[j] != nil
		return r.Before[j] != nil && !c.mayUpdate(r, j)
	})
	s.records, s.recorded = r.Records, c.items
	return &r.Result, c.err
}

// mayUpdate reports whether apply may update a job that the manifests affect but do not define. The job must be
// unchanged since its own manifest was applied, or the update would undo a revert or an edit. Finished batch jobs are
// not run again.
func (c *cluster) mayUpdate(r *kubernetes.Applied, j *convert.Job) bool {
	q := &api.Query{Namespace: j.Namespace}
	have, _, err := c.client.Jobs().Get(c.ctx, j.ID, q)
	c.err = cmp.Or(c.err, err)
	if err != nil || rollout.IsBatch(have) && have.Status == model.JobStatusDead {
		return false
	}
	text, _, err := c.client.Jobs().Submission(c.ctx, j.ID, have.Version, q)
	c.err = cmp.Or(c.err, unlessAbsent(err))
	for _, known := range [][]byte{r.Before[j], r.BeforeEarlier[j], j.HCL, j.Earlier()} {
		if err == nil && text != nil && sameJobFile(have, text.Source, string(known)) {
			return true
		}
	}
	r.Note(j.From, convert.Refused, "the job %q has changed since its manifest was run: first run that manifest again, with steppe job run FILE", j.ID)
	return false
}

var countLine = regexp.MustCompile(`(?m)^    count += \d+\n+`)

// sameJobFile compares two converted files of a job. A change of replicas does not change an autoscaled job, which
// therefore keeps the file from before that change.
func sameJobFile(job *model.Job, a, b string) bool {
	if slices.ContainsFunc(job.TaskGroups, (*model.TaskGroup).Autoscaled) {
		return countLine.ReplaceAllString(a, "") == countLine.ReplaceAllString(b, "")
	}
	return a == b
}

// record adds the step that stores a Kubernetes object's record, for later conversions.
func (s *set) record(v *model.Variable) {
	key := keyOf(v.Namespace, v.Path)
	s.wanted[key] = "variable"
	kind, name, shown := recordName(v.Path)
	st := s.add(verbUnchanged, kind, v.Namespace, name, nil)
	st.listed = true
	st.record = true
	st.hidden = !shown
	if maps.Equal(s.recorded[key], v.Items) {
		return
	}
	st.verb = verbUpdate
	if s.recorded[key] == nil {
		st.verb = verbCreate
	}
	st.do = func(ctx context.Context) error {
		_, _, err := s.o.Client.Variables().Put(ctx, v, nil, &api.Query{Namespace: v.Namespace})
		return err
	}
}

// recordName returns the kind and name under which a variable's step is shown. Records of workloads, ConfigMaps
// and Secrets are not shown, because their jobs and variables are.
func recordName(variable string) (kind, name string, shown bool) {
	rest, is := strings.CutPrefix(variable, kubernetes.Records)
	if !is {
		return "variable", variable, true
	}
	kind = path.Dir(rest)
	ownStep := strings.Fields("Service PodDisruptionBudget HorizontalPodAutoscaler PersistentVolume PersistentVolumeClaim Ingress Gateway HTTPRoute")
	return kind, path.Base(rest), slices.Contains(ownStep, kind)
}
