package apply

import (
	"context"
	"fmt"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/sets"
)

// Writes returns the finished plan as a request for api.Objects.Commit. It omits the steps that cannot be part of a
// transaction: jobs in other regions, restarting a failed service, and creating the empty volumes that pin a project applied by
// version 0.1 to its nodes.
func (s *Set) Writes() api.ObjectsWrite {
	steps := seq.Select(s.steps, s.joins)
	w := requestOf(steps)
	w.Release = s.intent(steps)
	if s.conversion != nil {
		w.Bases = s.objects.bases()
	}
	return w
}

// CarryOut executes the plan's steps, in one transaction if their size and the servers' version allow it.
func (s *Set) CarryOut(ctx context.Context) (err error) {
	together := &joint{set: s, bases: s.Writes().Bases}
	for _, st := range s.steps {
		if err := together.take(ctx, st); err != nil {
			return err
		}
	}
	if err := together.flush(ctx); err != nil {
		return err
	}
	for _, st := range s.steps {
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

// joins reports whether a step can be written as part of a transaction. Older servers support transactions only for Kubernetes manifests.
func (s *Set) joins(st *Step) bool {
	if st.part == nil || s.inOtherRegion(st) {
		return false
	}
	_, ofObject := kube.KeyOfVariable(st.namespace, st.name)
	fits := st.excuse == "" && st.kind != "namespace" && (st.kind != "variable" || ofObject)
	return s.objects.commits || len(st.part.Delete) > 0 || s.objects.inTable && s.conversion != nil && fits
}

// writeAlone executes one step outside a transaction, using the API endpoint for its type of object.
func (s *Set) writeAlone(ctx context.Context, st *Step) (err error) {
	client := s.o.Client
	switch p := st.part; {
	case p.Set != nil:
		return s.writeList(ctx, p.Set)
	case p.Namespaces != nil:
		return client.Namespaces().Apply(ctx, p.Namespaces[0])
	case p.Variables != nil:
		return s.writeVariable(ctx, p.Variables[0])
	case p.Policies != nil:
		_, err = client.Network().PutPolicy(ctx, &p.Policies[0]) // ignore the warnings, which concern jobs not yet registered
	case p.DeletePolicies != nil:
		err = client.Network().DeletePolicy(ctx, st.namespace, st.name)
	case p.Purge != nil:
		_, err = client.Jobs().Deregister(ctx, st.name, true, false, &api.Query{Namespace: st.namespace})
	case p.Jobs != nil:
		var out *api.Registered
		if out, err = st.Client.Jobs().Register(ctx, st.Job, &p.Jobs[0].Register); err == nil {
			s.registered(st, out)
		}
	default:
		return model.Errorf(model.CodeConflict, "the agent is too old for custom objects: upgrade it, or use kubectl")
	}
	return err
}

func (s *Set) writeVariable(ctx context.Context, v api.ObjectVariable) (err error) {
	vars, q := s.o.Client.Variables(), &api.Query{Namespace: v.Namespace}
	if len(v.Items) == 0 {
		_, err = vars.Delete(ctx, v.Path, v.CAS, q)
	} else {
		_, _, err = vars.Put(ctx, &model.Variable{Path: v.Path, Items: v.Items}, v.CAS, q)
	}
	return err
}

// writeList updates the stored list of the objects that belong to this set, using check-and-set.
func (s *Set) writeList(ctx context.Context, c *sets.Change) (err error) {
	for range maxJointAttempts {
		index := s.readList(ctx)
		err = s.writeVariable(ctx, api.ObjectVariable{Namespace: c.Namespace, Path: sets.Lists + c.Name, Items: c.Apply(s.listed), CAS: &index})
		if model.CodeOf(err) != model.CodeConflict {
			break
		}
	}
	return err
}
