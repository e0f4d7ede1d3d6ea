package job

import (
	"context"
	"slices"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
)

// leftJobs adds the steps for jobs that an earlier apply of this set created, and that are no longer in the files.
func (s *set) leftJobs(ctx context.Context, b *bundle, gone map[string]string) error {
	unmarked, err := s.leftWorkloads(ctx, gone)
	if err != nil {
		return err
	}
	wanted := map[string]bool{}
	for _, l := range b.jobs {
		wanted[keyOf(l.job.Namespace, l.job.ID)] = true
	}
	all, _, err := s.o.Client.Jobs().List(ctx, &api.Query{Namespace: model.AllNamespaces, Params: map[string]string{"meta": "true"}})
	if err != nil {
		return err
	}
	for _, j := range all {
		member := j.Meta[setMeta] == s.name() || j.Meta[setMeta] == "" && unmarked[keyOf(j.Namespace, j.ID)]
		if !member || j.ParentID != "" || wanted[keyOf(j.Namespace, j.ID)] {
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

// leftJob adds the step for one job that is no longer in the files.
func (s *set) leftJob(j *model.JobListStub) {
	if s.options.prune {
		s.purge(j)
	} else {
		s.left("job", j.Namespace, j.ID, true, nil)
	}
}

// purge adds the step that removes a job.
func (s *set) purge(j *model.JobListStub) *step {
	st := s.add(verbRemove, "job", j.Namespace, j.ID, func(ctx context.Context) error {
		_, err := s.o.Client.Jobs().Deregister(ctx, j.ID, true, false, &api.Query{Namespace: j.Namespace})
		return err
	})
	st.index = j.JobModifyIndex
	st.purges = model.NamespacedID{Namespace: j.Namespace, ID: j.ID}
	st.part = &api.ObjectsWrite{Purge: []model.NamespacedID{st.purges}}
	return st
}

// leftOfProject handles a job in a Compose project's set that is not in the files. It may belong to another
// project.
func (s *set) leftOfProject(ctx context.Context, b *bundle, j *model.JobListStub) error {
	job, _, err := s.o.Client.Jobs().Get(ctx, j.ID, &api.Query{Namespace: j.Namespace})
	if err != nil {
		return unlessAbsent(err)
	}
	own := hasJob(s.place.own, job) || job.Namespace != namespaceOf(s.o) && s.options.prunesAll()
	switch host := b.hostOf(job); {
	case own && host != nil: // the old job would run the service twice, and hold its volumes
		s.purge(j).what += ": its service becomes a task of job " + host.ID
		s.noteDetached(job, host)
		return s.noteEnding(ctx, job, host)
	case own:
		s.leftJob(j)
	case s.options.whole && !hasJob(s.place.foreign, job):
		st := s.add(verbKeep, "job", j.Namespace, j.ID, nil)
		st.what += ": no file has it, but it may belong to another project that was applied to this set"
		if s.options.prune {
			st.what += "; if it is this one's, -force removes it"
		}
	}
	if own && s.options.prune || !isProjectJob(job) && s.restartsForVariable(job) {
		return s.noteEnding(ctx, job, nil)
	}
	return nil
}

func hasJob(jobs []*model.Job, job *model.Job) bool {
	return slices.ContainsFunc(jobs, func(j *model.Job) bool { return j.ID == job.ID && j.Namespace == job.Namespace })
}

// hostOf returns the bundle's job that now runs the given job's Compose service as one of its tasks, or nil.
func (b *bundle) hostOf(job *model.Job) *model.Job {
	service := append(base.ComposeServices(job.Meta), job.ID)[0]
	for _, l := range b.jobs {
		if l.job.Namespace == job.Namespace && base.ServiceTask(l.job, service) != "" {
			return l.job
		}
	}
	return nil
}
