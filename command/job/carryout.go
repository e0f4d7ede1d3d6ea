package job

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/model"
)

// carryOut executes the steps. A variable or Kubernetes object is added to the set's list before it is written, and
// dropped from it only after it is deleted, so that an interruption leaves none that a later prune would miss.
func (s *set) carryOut(ctx context.Context) error {
	both := maps.Clone(s.listed)
	maps.Copy(both, s.wanted)
	together := &joint{set: s, bases: s.objects.bases()}
	for _, st := range s.steps {
		var err error
		if st.listed || together.takes(st) && len(st.part.Put) > 0 {
			err = s.enlist(ctx, st, both)
		}
		if err == nil && together.takes(st) {
			together.pending = append(together.pending, st)
			continue
		}
		if err == nil && mustPrecede(st) {
			if err := together.flush(ctx); err != nil {
				return err
			}
		}
		if err == nil && st.first != nil {
			err = st.first(ctx)
		}
		if err == nil && st.do != nil {
			err = st.do(ctx)
		}
		if st.record && model.CodeOf(err) == model.CodeDenied && slices.ContainsFunc(s.steps, func(o *step) bool { return o.io != nil }) {
			warn(s.o, fmt.Sprintf("%s is not kept for later commands, so always give its files together: %v", st.what, err))
		} else if err != nil {
			return interrupted(st.what, err)
		}
		st.done = err == nil
	}
	if err := together.flush(ctx); err != nil {
		return err
	}
	s.warnOfPolicies(ctx)
	if s.options.prune && s.unlisted == nil {
		return s.list(ctx, s.wanted)
	}
	return nil
}

func interrupted(what string, err error) error {
	return fmt.Errorf("%s: %w; the earlier steps are done; run the command again to continue", what, err)
}

// enlist writes the set's list before a step. Kubernetes objects in the table do without, for a token that has only jobs.
func (s *set) enlist(ctx context.Context, st *step, keys map[string]string) error {
	if st.kind == "variable" || !s.objects.inTable {
		return s.list(ctx, keys)
	}
	if s.unlisted == nil {
		err := s.list(ctx, keys)
		if model.CodeOf(err) != model.CodeDenied {
			return err
		}
		s.unlisted = err
	}
	if st.record && st.verb == verbCreate && !st.hidden {
		warn(s.o, fmt.Sprintf("%s does not join the set, so -prune will not remove it: %v", st.what, s.unlisted))
	}
	return nil
}

func (s *set) list(ctx context.Context, keys map[string]string) (err error) {
	path, q := setLists+s.options.set, &api.Query{Namespace: namespaceOf(s.o)}
	switch {
	case maps.Equal(keys, s.listed):
	case len(keys) == 0:
		_, err = s.o.Client.Variables().Delete(ctx, path, nil, q)
	default:
		_, _, err = s.o.Client.Variables().Put(ctx, &model.Variable{Path: path, Items: keys}, nil, q)
	}
	s.listed = keys
	return err
}
