package apply

import (
	"cmp"
	"context"
	"fmt"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
)

const (
	// maxJointBytes is the size above which the leader stages a write.
	maxJointBytes = 4 << 20
	// maxJointAttempts bounds how often a write is sent again because others have written in its namespaces.
	maxJointAttempts = 20
)

// joint batches the steps whose part field is set, and writes those of one region in one transaction.
type joint struct {
	set     *Set
	bases   []kube.Basis
	pending []*Step
}

// take adds a step to the pending transaction. A job of another region is written on its own.
func (j *joint) take(ctx context.Context, st *Step) error {
	if st.first != nil {
		if err := st.first(ctx); err != nil {
			return interrupted(st.What, err)
		}
	}
	switch {
	case st.part == nil:
		return nil
	case j.set.joins(st):
		j.pending = append(j.pending, st)
		return nil
	}
	if err := j.flush(ctx); err != nil { // keep the steps in order
		return err
	}
	if err := j.set.writeAlone(ctx, st); err != nil {
		return interrupted(st.What, err)
	}
	st.done = true
	return nil
}

func requestOf(steps []*Step) (w api.ObjectsWrite) {
	for _, st := range steps {
		p := st.part
		w.Put = append(w.Put, p.Put...)
		w.Delete = append(w.Delete, p.Delete...)
		w.Jobs = append(w.Jobs, p.Jobs...)
		w.Purge = append(w.Purge, p.Purge...)
		w.Variables = append(w.Variables, p.Variables...)
		w.Policies = append(w.Policies, p.Policies...)
		w.DeletePolicies = append(w.DeletePolicies, p.DeletePolicies...)
		w.Namespaces = append(w.Namespaces, p.Namespaces...)
		w.Custom = append(w.Custom, p.Custom...)
		if p.Set != nil { // the step that adds members comes first
			w.Set = cmp.Or(w.Set, new(*p.Set))
			w.Set.Remove = p.Set.Remove
		}
	}
	return w
}

// flush writes the pending steps.
func (j *joint) flush(ctx context.Context) error {
	steps := j.pending
	j.pending = nil
	if len(steps) == 0 {
		return nil
	}
	w := requestOf(steps)
	w.Release = j.set.intent(steps)
	w.Unpruned, w.Guess = j.set.unpruned, j.set.guess()
	out, err := j.send(ctx, &w)
	if err != nil {
		return fmt.Errorf("a transaction of %d steps failed: %w; run the command again to see what is left", len(steps), err)
	}
	j.bases = out.Bases
	j.set.release = out.Release
	for i, st := range seq.Select(steps, func(st *Step) bool { return len(st.part.Jobs) > 0 }) {
		j.set.registered(st, out.Jobs[i])
	}
	for _, st := range steps {
		st.done = true
	}
	for _, text := range out.Notes {
		j.set.o.note("%s", text)
	}
	for _, text := range out.Warnings {
		j.set.o.warn("%s", text)
	}
	return nil
}

// send performs a write. If other objects have changed meanwhile, it retries as long as those changes do not affect the conversion's result.
func (j *joint) send(ctx context.Context, w *api.ObjectsWrite) (*api.ObjectsWritten, error) {
	for range maxJointAttempts {
		w.Bases = j.bases
		out, err := j.set.o.Client.Objects().Commit(ctx, w)
		if err != nil || !out.Stale {
			return out, err
		}
		now := newObjectIndex(j.set.o)
		for _, b := range j.bases {
			if _, err := now.list(ctx, b.Namespace); err != nil {
				return nil, err
			}
		}
		if !j.set.conversion.holds(ctx, now) {
			break
		}
		j.bases = now.bases()
	}
	return nil, model.Errorf(model.CodeConflict, "somebody else has changed these jobs, variables or Kubernetes objects meanwhile")
}

// tooLarge reports whether an error means that the request exceeded the agent's size limit.
func tooLarge(err error) bool {
	return model.CodeOf(err) == model.CodeInvalid && errtext.BodyTooLarge.Begins(err)
}

// ReleaseWrite returns the write with which CarryOut would release the app, or nil if the plan makes no release.
func (s *Set) ReleaseWrite() *api.ObjectsWrite {
	steps := seq.Select(s.steps, s.joins)
	w := requestOf(steps)
	w.Release = s.intent(steps)
	if w.Release == nil {
		return nil
	}
	return &w
}

// FromKubernetes reports whether the files have Kubernetes objects, whose changes are no releases.
func (s *Set) FromKubernetes() bool { return s.conversion != nil }
