package apply

import (
	"cmp"
	"context"
	"path"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/kinds"
	"github.com/steppe-project/steppe/model/kube"
)

// leftJobs adds the steps for jobs that an earlier apply of this set created, and that are no longer in the files.
func (s *Set) leftJobs(ctx context.Context, b *Bundle, gone []string) error {
	unmarked, err := s.leftWorkloads(ctx, gone)
	if err != nil {
		return err
	}
	wanted := map[string]bool{}
	for _, l := range b.jobs {
		wanted[keyOf(l.Job.Namespace, l.Job.ID)] = true
	}
	for _, j := range b.Jobs { // also those that the report refuses, and -force goes on without
		wanted[keyOf(j.Namespace, j.ID)] = true
	}
	for _, job := range b.Dormant {
		wanted[keyOf(job.Namespace, job.ID)] = true
	}
	all, err := s.survey.allJobs(ctx, s.o.Client)
	if err != nil {
		return err
	}
	for _, j := range all {
		service, isCommand := strings.CutSuffix(j.ID, "-release") // the list has it after its service
		if isCommand && j.Meta[apps.MetaApp] == s.options.Set && j.Meta[setMeta] == "" && !wanted[keyOf(j.Namespace, service)] &&
			slices.Contains(s.purged, model.NamespacedID{Namespace: j.Namespace, ID: service}) {
			s.purge(j)
		}
		mayBeAdopted := j.Meta[setMeta] == "" || b.set != nil
		member := j.Meta[setMeta] == s.name() || mayBeAdopted && unmarked[keyOf(j.Namespace, j.ID)]
		if !member || b.isOfBlock(j) || j.ParentID != "" || wanted[keyOf(j.Namespace, j.ID)] {
			continue
		}
		if s.isTakenOver(ctx, j) {
			continue
		}
		if s.place == nil || slices.Contains(s.place.files, keyOf(j.Namespace, j.ID)) {
			s.leftJob(j)
		} else if err := s.leftOfProject(ctx, b, j); err != nil {
			return err
		}
	}
	return nil
}

// isTakenOver reports whether a job's Kubernetes workload has gone to another set. The job keeps its label then, since a new one
// would replace its instances.
func (s *Set) isTakenOver(ctx context.Context, j *model.JobListStub) bool {
	if s.place != nil { // a Compose project has none
		return false
	}
	list, err := s.objects.list(ctx, j.Namespace)
	if err != nil { // a token that may not read them has not applied any
		return false
	}
	return slices.ContainsFunc(list.Objects, func(o api.StoredObject) bool {
		key := keyOf(j.Namespace, kube.RecordPath(o.Kind, o.Name))
		return o.Job == j.ID && s.listed[key] == "" && s.readOtherLists(ctx) == nil && s.elsewhere[key] != ""
	})
}

// isOfBlock reports whether a job comes from a block, although it has the label of the converted files.
func (b *Bundle) isOfBlock(j *model.JobListStub) bool {
	isGenerated := j.Meta[apps.MetaImageApp] != "" || j.Meta[apps.MetaProcess] != ""
	return b.declares(kinds.Key{Kind: kinds.KindJob, Namespace: j.Namespace, Name: j.ID}) ||
		isGenerated && b.declares(kinds.Key{Kind: kinds.KindApp, Namespace: j.Namespace, Name: path.Base(j.Meta[setMeta])})
}

// leftJob adds the step for one job that is no longer in the files.
func (s *Set) leftJob(j *model.JobListStub) {
	if s.options.Prune {
		s.purge(j)
		return
	}
	s.left("job", j.Namespace, j.ID, true, nil)
	if s.options.whole && s.options.file == "" { // another file may still have it
		s.unpruned = append(s.unpruned, model.NamespacedID{Namespace: j.Namespace, ID: j.ID})
	}
}

// purge adds the step that removes a job.
func (s *Set) purge(j *model.JobListStub) *Step {
	ids := []model.NamespacedID{{Namespace: j.Namespace, ID: j.ID}}
	s.purged = append(s.purged, ids...)
	st := s.add(VerbRemove, "job", j.Namespace, j.ID, &api.ObjectsWrite{Purge: ids})
	st.index = j.JobModifyIndex
	return st
}

// leftOfProject handles a job that carries this Compose project's set label but is not in its files. Such a job may belong to another project.
func (s *Set) leftOfProject(ctx context.Context, b *Bundle, j *model.JobListStub) error {
	job, _, err := s.o.Client.Jobs().Get(ctx, j.ID, &api.Query{Namespace: j.Namespace})
	if err != nil {
		return unlessAbsent(err)
	}
	own := hasJob(s.place.own, job) || job.Namespace != namespaceOf(s.o) && s.options.prunesAll()
	switch host := b.hostOf(job); {
	case own && host != nil: // the old job would run the service twice, and hold its volumes
		s.purge(j).What += ": its service becomes a task of job " + host.ID
	case own:
		s.leftJob(j)
	case s.options.whole && !hasJob(s.place.foreign, job):
		st := s.add(VerbKeep, "job", j.Namespace, j.ID, nil)
		st.What += ": no file has it, but it may belong to another project that was applied to this set"
		if s.options.Prune {
			st.What += "; if it is this one's, -force removes it"
		}
	}
	return nil
}

func hasJob(jobs []*model.Job, job *model.Job) bool {
	return slices.ContainsFunc(jobs, func(j *model.Job) bool { return j.ID == job.ID && j.Namespace == job.Namespace })
}

// hostOf returns the bundle's job that now runs the given job's Compose service as one of its tasks, or nil.
func (b *Bundle) hostOf(job *model.Job) *model.Job {
	service, _, _ := strings.Cut(cmp.Or(job.Meta[model.MetaServices], job.ID), ",")
	for _, l := range b.jobs {
		if l.Job.Namespace == job.Namespace && slices.Contains(strings.Split(l.Job.Meta[model.MetaServices], ","), service) {
			return l.Job
		}
	}
	return nil
}
