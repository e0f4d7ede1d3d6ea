package template

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/client/hook"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
)

// variables holds the results of variable queries, by query name.
type variables map[string][]*model.Variable

func nameOf(q msg.WatchQuery) string { return q.Kind + " " + q.Namespace + " " + q.Name }

func readsVariables(q msg.WatchQuery) bool {
	return q.Kind == msg.WatchVariable || q.Kind == msg.WatchVariables
}

// next renders the files that the task should have now. A variable change that would restart or signal the task needs the
// leader's permission, so that it reaches the group's instances gradually. turn is true if that permission has been given.
// Without it, templates use the old variables and the current services, and the result lists the postponed changes.
func (s *Set) next(ctx context.Context, b *hook.Build, force, turn bool) *pass {
	s.readValues()
	defer s.closeUnused()
	current := s.render(ctx, b, force, nil)
	current.newest = current.outputs
	changed := differences(s.state.Accepted, current.read)
	if turn || len(changed) == 0 || !current.acts() {
		return current
	}
	kept := &pass{Set: s, b: b}
	if s.state.Accepted != nil {
		kept = s.render(ctx, b, force, s.state.Accepted)
		if sameOutputs(kept.outputs, current.outputs) {
			return current
		}
	}
	// If a file is missing, render it with the new values even without the leader's permission. The old values may not be
	// enough to recreate it, and are lost in a reboot.
	for _, o := range current.outputs {
		made := slices.ContainsFunc(kept.outputs, func(k output) bool { return k.index == o.index })
		if !made && s.state.Files[o.index].Sum == "" {
			kept.outputs = append(kept.outputs, o)
		}
	}
	kept.held, kept.newest = changed, current.outputs
	kept.err, kept.missing = current.err, current.missing
	kept.pending = kept.pending || current.pending
	return kept
}

// acts reports whether this rendering changes a file whose change_mode restarts or notifies the task.
func (p *pass) acts() bool {
	return slices.ContainsFunc(p.outputs, func(o output) bool {
		had := p.state.Files[o.index].Sum
		return had != "" && had != sum(o.text) && p.Task.Templates[o.index].ChangeMode != "noop"
	})
}

func sameOutputs(a, b []output) bool {
	return slices.EqualFunc(a, b, func(a, b output) bool { return a.index == b.index && a.text == b.text })
}

// accept records the variables that a rendering used as the ones now applied, unless the rendering held changes back.
// It reports whether they differ from the previously applied ones.
func (s *Set) accept(p *pass) bool {
	if len(p.held) > 0 {
		return false
	}
	news := len(differences(s.state.Accepted, p.read)) > 0
	if s.state.Accepted == nil && p.pending {
		return false // it is still unknown which values the files were rendered from
	}
	if s.state.Accepted == nil || !p.pending && p.err == nil {
		s.state.Accepted = variables{}
	}
	maps.Copy(s.state.Accepted, p.read)
	return news
}

// differences lists the variables that differ between read (the current values) and accepted (the values last applied). A query
// that is absent from accepted does not count, since a template may have started asking it only because a service changed. If
// accepted is nil, every variable counts as changed.
func differences(accepted, read variables) []model.ChangedVariable {
	var out []model.ChangedVariable
	for name, now := range read {
		before, known := accepted[name]
		if !known && accepted != nil {
			continue
		}
		gone := map[[2]string]*model.Variable{}
		for _, v := range before {
			gone[[2]string{v.Namespace, v.Path}] = v
		}
		for _, v := range now {
			key := [2]string{v.Namespace, v.Path}
			if old := gone[key]; old == nil || old.ModifyIndex != v.ModifyIndex || !maps.Equal(old.Items, v.Items) {
				out = append(out, model.ChangedVariable{Namespace: v.Namespace, Path: v.Path, ModifyIndex: v.ModifyIndex})
			}
			delete(gone, key)
		}
		for _, v := range gone {
			out = append(out, model.ChangedVariable{Namespace: v.Namespace, Path: v.Path})
		}
	}
	slices.SortFunc(out, func(a, b model.ChangedVariable) int { // the newest write first
		return cmp.Or(cmp.Compare(b.ModifyIndex, a.ModifyIndex), strings.Compare(a.Path, b.Path), strings.Compare(a.Namespace, b.Namespace))
	})
	return slices.Compact(out)
}

// awaitTurn waits for the leader's permission to apply changed variables. It gives up when any watched value changes,
// because service changes must still be rendered meanwhile, and the variable change may have been reverted.
func (s *Set) awaitTurn(ctx context.Context, changed []model.ChangedVariable) (acted func(error), ok bool) {
	wait, cancel := context.WithCancel(ctx)
	defer cancel()
	woken := make(chan struct{})
	go func() {
		defer close(woken)
		defer cancel()
		s.await(wait, forever)
	}()
	acted, err := s.Admit(wait, changed)
	refused := err != nil && wait.Err() == nil
	cancel()
	<-woken
	if refused {
		s.tell("The changed variables cannot be applied to the task, trying again: " + err.Error())
		wake.Sleep(ctx, pollPause)
	}
	return acted, err == nil
}

// roll waits for the leader's permission, and then applies the changed variables. It reports whether the task is
// being restarted.
func (s *Set) roll(ctx context.Context, b *hook.Build, a Actor, changed []model.ChangedVariable) bool {
	acted, ok := s.awaitTurn(ctx, changed)
	if !ok {
		return false
	}
	brief, cancel := context.WithTimeout(ctx, patience) // limit the time taken, because other instances are waiting to restart
	defer cancel()
	if s.peers {
		// Wait briefly before rendering. The permission to restart may arrive before the service update that shows the
		// previously restarted instance as ready again.
		wake.Sleep(brief, patience/4)
	}
	s.refresh(brief, b, true)
	owed := s.owed("restart")
	if len(owed) == 0 || ctx.Err() != nil {
		acted(s.notify(ctx, a))
		return false
	}
	if len(s.owed("signal", "script")) == 0 && a.Reload(ctx, owed) {
		s.Tell(rendered(owed) + "; the task has taken them without a restart")
		s.settle()
		acted(nil)
		return false
	}
	s.Tell(rendered(owed) + "; the task restarts")
	a.Restart(func() {})
	acted(nil)
	return true
}

// Owes reports whether a restart, signal or script for changed files is still pending. It is false for a nil Set.
func (s *Set) Owes() bool { return s != nil && s.published.Load().owes }
