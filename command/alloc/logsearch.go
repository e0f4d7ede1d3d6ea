package alloc

import (
	"cmp"
	"context"
	"slices"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/logsearch"
)

// search prints the logs of all instances that the arguments name, which the nodes find in their own records. a, job and
// unknown are what the servers made of the name. It returns false if nobody can search, as on a machine's local socket.
func (s *logSession) search(ctx context.Context, args []string, a *model.Allocation, job *model.Job, unknown error) (bool, error) {
	name := args[0]
	var err error
	if s.query.Task, err = taskArgument(args, s.task); err != nil {
		return true, err
	}
	// The name of an app, or of something that is gone, counts for more than the start of an id.
	own := s.o.Client.Config().Namespace
	if (job == nil || job.ID != name) && own != model.AllNamespaces {
		found, err := s.printMatches(ctx, own, name, true)
		if found || err != nil {
			return model.CodeOf(err) != model.CodeNotFound, err
		}
	}
	switch {
	case a != nil:
		if s.query.Task, err = named(a, args, s.task); err == nil {
			_, err = s.printMatches(ctx, a.Namespace, a.ID, false)
		}
	case job != nil:
		isApp := apps.NameOf(job) == name
		if !isApp {
			s.query.Task = cmp.Or(s.query.Task, base.ServiceTask(job, name))
		}
		var found bool
		if found, err = s.printMatches(ctx, job.Namespace, job.ID, false); !found && err == nil {
			s.printer.note("no node has logs of job %q from that time", job.ID)
			return true, base.CheckNames(job, nonEmpty(s.group), nonEmpty(s.query.Task))
		}
	default:
		return true, unknown
	}
	return model.CodeOf(err) != model.CodeNotFound, err
}

// printMatches runs one search, and reports whether it had anything to look through. Lines get a prefix if they may be
// of several tasks, or if always is set and the name is no allocation's.
func (s *logSession) printMatches(ctx context.Context, namespace, name string, always bool) (found bool, err error) {
	query := s.query
	query.Name = name
	sources := map[logsearch.Source]*source{}
	for frame, err := range s.o.Client.SearchLogs(ctx, query, &api.Query{Namespace: namespace}) {
		if err != nil {
			return found, err
		}
		if frame.Tasks > 0 {
			found = true
			s.printer.prefix = !s.noPrefix && (frame.Tasks > 1 || always && !query.MayBeAlloc())
		}
		lines, err := frame.Entries()
		if err != nil {
			return found, err
		}
		for _, from := range frame.Sources {
			if from != nil && sources[*from] == nil {
				sources[*from] = sourceOf(from)
				s.printer.width = max(s.printer.width, len(s.printer.label(sources[*from])))
			}
		}
		for len(lines) > 0 {
			first := lines[0]
			chunk := chunkOf(first.Line)
			// Lines that were written at once are printed at once.
			for lines = lines[1:]; len(lines) > 0 && lines[0].From == first.From && lines[0].Time == first.Time && lines[0].Stderr == first.Stderr; {
				chunk.Data = append(append(chunk.Data, lines[0].Data...), '\n')
				lines = lines[1:]
			}
			s.printer.print(sources[*first.From], chunk)
		}
		for _, note := range frame.Notes {
			found = found || note.Kind == logsearch.Dropped
			if !slices.Contains(s.noted, note) {
				s.noted = append(s.noted, note)
				s.printer.note("%s", note.Text)
			}
		}
		if err := s.printer.failed(); err != nil {
			return true, err
		}
	}
	return found, nil
}

func sourceOf(from *logsearch.Source) *source {
	return &source{task: from.Task, tasks: from.Tasks, alloc: &model.AllocListStub{
		ID: from.AllocID, Name: from.Name, JobID: from.JobID, JobType: from.JobType, TaskGroup: from.Group, NodeName: from.Node,
	}}
}

func chunkOf(line logsearch.Line) api.OutputChunk {
	return api.OutputChunk{Stderr: line.Stderr, Time: line.Time, Data: append(line.Data, '\n')}
}

// archived yields the output of a task whose directory the node has removed. It reports whether the node has kept any.
func (src *source) archived(ctx context.Context, s *logSession, yield func(api.OutputChunk, error) bool) (found bool) {
	query := s.query
	query.Name = src.alloc.ID
	query.NodeID = src.alloc.NodeID
	query.Task = src.task
	query.Last = min(s.lines, logsearch.MaxLast)
	if s.bytes > 0 {
		return false // a search counts only lines
	}
	for frame, err := range s.o.Client.SearchLogs(ctx, query, &api.Query{Namespace: src.alloc.Namespace}) {
		if err != nil {
			if found {
				yield(api.OutputChunk{}, err)
			}
			break
		}
		found = found || frame.Tasks > 0
		for _, line := range frame.Lines {
			if !yield(chunkOf(line), nil) {
				return true
			}
		}
		for _, note := range frame.Notes {
			if found {
				s.printer.note("%s", note.Text)
			}
		}
	}
	return found
}
