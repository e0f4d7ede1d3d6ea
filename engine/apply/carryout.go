package apply

import (
	"context"
	"fmt"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// Writes returns the finished plan as a request for api.Objects.Commit. It omits the steps that cannot be part of a
// transaction: jobs in other regions, restarting a failed service, and creating the empty volumes that pin a project applied by
// version 0.1 to its nodes.
func (s *Set) Writes() api.ObjectsWrite {
	steps := seq.Select(s.steps, s.joins)
	w := requestOf(steps)
	w.Release, w.Unpruned, w.Guess = s.intent(steps), s.unpruned, s.guess()
	if s.conversion != nil {
		w.Bases = s.objects.bases()
	}
	return w
}

// CarryOut executes the plan's steps, those of one region in one transaction.
func (s *Set) CarryOut(ctx context.Context) (err error) {
	write := s.writeOwn
	if s.isDeclared() {
		write = s.applyDeclared
	}
	if err := write(ctx); err != nil {
		return s.o.maskedError(err)
	}
	for _, st := range s.allSteps() {
		if st.Verb == VerbStart { // restart last: the job may have failed because a variable was missing
			if st.Registered, err = StartAgain(ctx, st.Client, st.Job); err != nil {
				return interrupted(st.What, err)
			}
		}
		st.done = true
	}
	s.applied = true
	return nil
}

func (s *Set) writeOwn(ctx context.Context) error {
	together := &joint{set: s, bases: s.Writes().Bases}
	for _, st := range s.steps {
		if err := together.take(ctx, st); err != nil {
			return err
		}
	}
	if err := together.flush(ctx); err != nil {
		return err
	}
	s.storeSources(ctx)
	return nil
}

func interrupted(what string, err error) error {
	return fmt.Errorf("%s: %w; any earlier steps are done; run the command again to continue", what, err)
}

// excused drops an optional step from the plan if err has the error code that the step tolerates.
func (s *Set) excused(st *Step, err error) bool {
	if err == nil || model.CodeOf(err) != st.excuse {
		return false
	}
	st.part, st.hidden = nil, true
	if st.without != "" {
		s.o.warn("%s: %v", st.without, err)
	}
	return true
}

func (s *Set) inOtherRegion(st *Step) bool {
	return st.Client != nil && st.Client.Config().Region != s.o.Client.Config().Region
}

// joins reports whether a step can be written as part of a transaction.
func (s *Set) joins(st *Step) bool { return st.part != nil && !s.inOtherRegion(st) }

// writeAlone registers a job of another region, which no transaction reaches.
func (s *Set) writeAlone(ctx context.Context, st *Step) error {
	out, err := st.Client.Jobs().Register(ctx, st.Job, st.request)
	if err == nil {
		s.registered(st, out)
	}
	return err
}
