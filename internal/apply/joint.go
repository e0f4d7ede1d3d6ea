package apply

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
)

const (
	// maxJointBytes keeps a write within the size limits of a request.
	maxJointBytes = 4 << 20
	// maxJointAttempts bounds how often a write is sent again because others have written in its namespaces.
	maxJointAttempts = 10
)

// joint carries out the steps that have parts, as many as possible in one transaction.
type joint struct {
	set     *Set
	bases   []kube.Basis
	pending []*Step
}

// takes reports whether a step is to be written with the objects.
func (j *joint) takes(st *Step) bool { return j.set.objects.inTable && st.part != nil }

// mustPrecede reports whether the pending steps have to be written before another step. New variables and policies
// of other files only gain by coming first.
func mustPrecede(st *Step) bool {
	return st.do != nil && (st.Verb == VerbRemove || !slices.Contains([]string{"namespace", "variable", policyKind}, st.kind))
}

// flush writes the pending steps, in as few requests as their size allows.
func (j *joint) flush(ctx context.Context) error {
	steps, first, size := j.pending, 0, 0
	j.pending = nil
	for i, st := range steps {
		encoded, err := json.Marshal(st.part)
		if err != nil {
			return err
		}
		size += len(encoded)
		if size > maxJointBytes && i > first {
			if err := j.write(ctx, steps[first:i]); err != nil {
				return err
			}
			first, size = i, len(encoded)
		}
	}
	if len(steps) == 0 {
		return nil
	}
	return j.write(ctx, steps[first:])
}

func requestOf(steps []*Step) *api.ObjectsWrite {
	w := &api.ObjectsWrite{}
	for _, st := range steps {
		p := st.part
		w.Put = append(w.Put, p.Put...)
		w.Delete = append(w.Delete, p.Delete...)
		w.Jobs = append(w.Jobs, p.Jobs...)
		w.Purge = append(w.Purge, p.Purge...)
		w.Variables = append(w.Variables, p.Variables...)
		w.Policies = append(w.Policies, p.Policies...)
		w.DeletePolicies = append(w.DeletePolicies, p.DeletePolicies...)
	}
	return w
}

// write sends one request, or several if the agent's limit for their size is lower than usual.
func (j *joint) write(ctx context.Context, steps []*Step) error {
	out, err := j.send(ctx, requestOf(steps))
	if half := len(steps) / 2; half > 0 && model.CodeOf(err) == model.CodeInvalid && errtext.BodyTooLarge.Begins(err) {
		if err := j.write(ctx, steps[:half]); err != nil {
			return err
		}
		return j.write(ctx, steps[half:])
	}
	if err != nil {
		what := steps[0].What
		if len(steps) > 1 {
			what += fmt.Sprintf(", with %d further steps", len(steps)-1)
		}
		return interrupted(what, err)
	}
	j.bases = out.Bases
	for i, st := range seq.Select(steps, func(st *Step) bool { return len(st.part.Jobs) > 0 }) {
		j.set.registered(st, out.Jobs[i])
	}
	for _, st := range steps {
		st.done = true
		if len(out.Warnings) > 0 && len(st.part.Policies) > 0 {
			j.set.doubted = append(j.set.doubted, &st.part.Policies[0])
		}
	}
	return nil
}

// send makes a write. If other objects have changed meanwhile, it tries again as long as they leave the conversion as it is.
func (j *joint) send(ctx context.Context, w *api.ObjectsWrite) (*api.ObjectsWritten, error) {
	for range maxJointAttempts {
		w.Bases = j.bases
		out, err := j.set.o.Client.Objects().Write(ctx, w)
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
