package alloc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/logsearch"
	"github.com/steppe-project/steppe/model/standing"
	"github.com/steppe-project/steppe/model/verdict/exits"
)

const (
	// maxSources bounds the tasks that are read at a time: each takes a connection.
	maxSources = 64
	// jobWait is the timeout of a blocking query, and so the longest delay in noticing that the job has ended.
	jobWait = time.Second
	// jobPace is the least time between two reads of a job's allocations.
	jobPace = 100 * time.Millisecond
)

// logSession is one run of the logs command.
type logSession struct {
	*logs
	o       *base.IO
	printer *printer
	request api.Output
	query   logsearch.Query
	noted   []logsearch.Note // the notes of searches that have been printed

	jobID, namespace string
	only             *model.AllocListStub // the allocation that was named; nil for a job
	began            uint64               // allocations that were made after this index are new
	known            map[string]*source   // by allocation and task
	crowded          bool                 // more than maxSources were found
}

func (s *logSession) run(ctx context.Context, first []*model.AllocListStub) error {
	sources := s.discover(first, s.request)
	if len(sources) == 0 && !s.follow {
		if len(s.known) == 0 {
			return model.Errorf(model.CodeNotFound, "no such task has started. See: steppe job status %s", s.jobID)
		}
		return &base.Exit{Code: base.ExitError} // the reason for each task has been printed
	}
	err := s.past(ctx, sources)
	if s.follow && s.printer.failed() == nil {
		return s.watch(ctx, first, sources)
	}
	for _, src := range sources {
		s.printer.flush(src)
	}
	return errors.Join(s.printer.failed(), err)
}

// discover returns the tasks that have started since the last call, and prints a note for those that have not.
func (s *logSession) discover(allocs []*model.AllocListStub, request api.Output) []*source {
	var found []*source
	slots := maxSources - s.reading()
	for _, a := range allocs {
		if s.group != "" && a.TaskGroup != s.group {
			continue
		}
		tasks := seq.SortedKeys(a.TaskStates)
		if len(tasks) == 0 {
			tasks = []string{s.task} // its node has not reported yet
		}
		for _, task := range tasks {
			if s.task != "" && task != s.task {
				continue
			}
			src := s.known[a.ID+"/"+task]
			if src == nil {
				src = &source{alloc: a, task: task}
				s.known[a.ID+"/"+task] = src
			}
			src.over.Store(!standing.Live(a) && a.ClientStatus != model.ClientUnknown)
			switch st := a.TaskStates[task]; {
			case src.opened:
			case st == nil || st.StartedAt.IsZero():
				s.notStarted(src, a)
			case len(found) < slots:
				src.opened = true
				src.alloc = a
				src.request = request
				src.request.Task = task
				found = append(found, src)
			case !s.crowded:
				s.crowded = true
				s.printer.note("only %d tasks are read at a time: choose others with -group, -task or an allocation's id", maxSources)
			}
		}
	}
	s.printer.add(found)
	return found
}

// reading counts the tasks whose output has not ended.
func (s *logSession) reading() int {
	return seq.Count(maps.Values(s.known), func(src *source) bool { return src.opened && !src.done.Load() })
}

// notStarted prints why a task has no output, once for each cause.
func (s *logSession) notStarted(src *source, a *model.AllocListStub) {
	cause := standing.OfTask(a, src.task).Cause
	text := "has not started yet"
	if !standing.Live(a) {
		text = "never started"
	}
	key := text + cause
	if src.said == key || cause == "" && standing.Live(a) && s.isNew(a) {
		return
	}
	src.said = key
	cause = cmp.Or(cause, exits.Newest(a.TaskStates[src.task]).DisplayMessage)
	s.printer.note("%s %s", src, standing.Standing{Word: text, Cause: cause})
}

// isNew reports whether an allocation was created after the command began, and its output should be shown.
func (s *logSession) isNew(a *model.AllocListStub) bool {
	if s.only == nil {
		return a.CreateIndex > s.began
	}
	return standing.Live(s.only) && standing.Instance(a) == standing.Instance(s.only) && a.CreateIndex > s.only.CreateIndex && a.JobVersion > s.only.JobVersion
}

// past prints what the tasks have written so far, the oldest first.
func (s *logSession) past(ctx context.Context, sources []*source) error {
	type head struct {
		*source
		next  func() (api.OutputChunk, error, bool)
		chunk api.OutputChunk
		err   error
		more  bool
	}
	var heads []*head
	var opening sync.WaitGroup
	for _, src := range sources {
		next, stop := iter.Pull2(src.chunks(ctx, s))
		defer stop()
		h := &head{source: src, next: next}
		heads = append(heads, h)
		opening.Go(func() { h.chunk, h.err, h.more = next() })
	}
	opening.Wait()
	var errs []error
	for s.printer.failed() == nil {
		var first *head
		for _, h := range heads {
			if h.more && (first == nil || h.chunk.Time < first.chunk.Time) {
				first = h
			}
		}
		if first == nil {
			break
		}
		if first.err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", first.source, first.err))
		}
		s.printer.print(first.source, first.chunk)
		first.chunk, first.err, first.more = first.next()
	}
	return errors.Join(errs...)
}

// watch streams the output of the tasks, including tasks that start later, until all have ended and no more will start.
func (s *logSession) watch(ctx context.Context, first []*model.AllocListStub, sources []*source) error {
	var readers sync.WaitGroup
	defer readers.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	named := map[string]bool{}
	for _, a := range first {
		named[a.ID] = true
	}
	changes := base.Watch(s.o, api.Query{Namespace: s.namespace, Wait: jobWait},
		func(ctx context.Context, q *api.Query) ([]*model.AllocListStub, api.Meta, error) {
			return s.o.Client.Jobs().Allocations(ctx, s.jobID, true, q)
		})
	changes.OnSilence = s.o.SaySilence(s.printer.note)
	for s.printer.failed() == nil {
		for _, src := range sources {
			readers.Go(func() { src.follow(ctx, s) })
		}
		wake.Sleep(ctx, jobPace)
		idle := s.reading() == 0
		allocs, err := changes.Next(ctx)
		if err != nil {
			return err
		}
		allocs = slices.DeleteFunc(allocs, func(a *model.AllocListStub) bool { return !named[a.ID] && !s.isNew(a) })
		sources = s.discover(allocs, api.Output{Type: s.request.Type})
		for _, src := range sources {
			if s.isNew(src.alloc) {
				s.printer.note("%s has started on node %s, version %d", src, src.alloc.NodeName, src.alloc.JobVersion)
			}
		}
		if idle && len(sources) == 0 && s.ended(ctx, allocs) {
			return s.outcome()
		}
	}
	return s.printer.failed()
}

// ended reports whether no further task will start.
func (s *logSession) ended(ctx context.Context, allocs []*model.AllocListStub) bool {
	if slices.ContainsFunc(allocs, func(a *model.AllocListStub) bool {
		st := a.TaskStates[s.task]
		return standing.Live(a) && (st == nil || st.State != model.TaskDead)
	}) {
		return false
	}
	if s.only != nil || slices.ContainsFunc(allocs, func(a *model.AllocListStub) bool { return standing.Live(a) && a.DesiredStatus == model.DesiredRun }) {
		return true // the named task has finished, as a prestart task does
	}
	job, _, err := s.o.Client.Jobs().Get(ctx, s.jobID, &api.Query{Namespace: s.namespace})
	return model.CodeOf(err) == model.CodeNotFound || err == nil && (job.Stop || job.Status == model.JobStatusDead)
}

// outcome returns a failure if no task's output could be read. The reasons have been printed already.
func (s *logSession) outcome() error {
	for _, src := range s.known {
		if src.opened && !src.unread {
			return nil
		}
	}
	return &base.Exit{Code: base.ExitError}
}
