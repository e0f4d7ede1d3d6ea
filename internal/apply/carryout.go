package apply

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/model"
)

// CarryOut executes the steps. A variable or Kubernetes object is added to the set's list before it is written, and
// dropped from it only after it is deleted, so that an interruption leaves none that a later prune would miss.
func (s *Set) CarryOut(ctx context.Context) (failure error) {
	defer func() { s.applied = failure == nil }()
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
		if st.record && model.CodeOf(err) == model.CodeDenied && slices.ContainsFunc(s.steps, func(o *Step) bool { return o.Client != nil }) {
			s.o.warn("%s is not kept for later commands, so always give its files together: %v", st.What, err)
		} else if err != nil {
			return interrupted(st.What, err)
		}
		st.done = err == nil
	}
	if err := together.flush(ctx); err != nil {
		return err
	}
	s.warnOfPolicies(ctx)
	if s.options.Prune && s.unlisted == nil {
		return s.list(ctx, s.wanted)
	}
	return nil
}

func interrupted(what string, err error) error {
	return fmt.Errorf("%s: %w; the earlier steps are done; run the command again to continue", what, err)
}

// enlist writes the set's list before a step. Kubernetes objects in the table do without, for a token that has only jobs.
func (s *Set) enlist(ctx context.Context, st *Step, keys map[string]string) error {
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
	if st.record && st.Verb == VerbCreate && !st.hidden {
		s.o.warn("%s does not join the set, so -prune will not remove it: %v", st.What, s.unlisted)
	}
	return nil
}

func (s *Set) list(ctx context.Context, keys map[string]string) (err error) {
	path, q := setLists+s.options.Set, &api.Query{Namespace: namespaceOf(s.o)}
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
