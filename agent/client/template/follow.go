package template

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/client/hook"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
)

// Actor carries out change modes on a running task.
type Actor interface {
	// Turn waits until the leader permits the task to restart, within the group's max_parallel. Call done to release the permission.
	Turn(ctx context.Context) (done func(), err error)
	// Restart begins a restart, and calls done when the task is ready again.
	Restart(done func())
	// Reload reports whether the task has taken the changed variables of these templates without the restart that they ask for.
	Reload(ctx context.Context, changed []*model.Template) bool
	Signal(ctx context.Context, signal string) error
	Script(ctx context.Context, script *model.ChangeScript) error
}

// Follow re-renders the templates when values change, and carries out their change modes. It returns when ctx ends
// or the task restarts.
func (s *Set) Follow(ctx context.Context, b *hook.Build, a Actor) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.absent() > 0 { // the saved state was lost while the task kept running
		s.review(b, true)
	}
	for splayed := false; ctx.Err() == nil; {
		p := s.refresh(ctx, b, false)
		owed := s.owed("restart", "signal", "script")
		switch {
		case ctx.Err() != nil:
		case len(owed) == 0 && len(p.held) == 0:
			splayed = false
			s.await(ctx, forever)
		case !splayed:
			splayed = true
			for _, o := range p.newest {
				owed = append(owed, s.Task.Templates[o.index])
			}
			wake.Sleep(ctx, splay(owed))
		case len(owed) == 0:
			if s.roll(ctx, b, a, p.held) {
				return
			}
		case len(s.owed("restart")) == 0:
			splayed = false
			_ = s.notify(ctx, a) // notify has already emitted a task event
		case s.restart(ctx, b, a):
			return
		}
	}
}

// splay returns a random delay before the actions of these templates.
func splay(list []*model.Template) time.Duration {
	var longest time.Duration
	for _, t := range list {
		if t.ChangeMode != "noop" {
			longest = max(longest, t.Splay)
		}
	}
	return rand.N(longest + 1)
}

// refresh renders and writes changed files, after the quiet period that their wait blocks ask for. The argument turn
// is true if the leader has permitted applying changed variables, whose quiet period has then already passed. It
// returns the last rendering.
func (s *Set) refresh(ctx context.Context, b *hook.Build, turn bool) *pass {
	var first, last time.Time
	for seen := []output(nil); ctx.Err() == nil; {
		p := s.next(ctx, b, false, turn)
		if ctx.Err() != nil { // a cancelled rendering may have skipped templates
			break
		}
		if p.pending {
			s.await(ctx, forever)
			continue
		}
		if !sameOutputs(seen, p.newest) {
			seen = p.newest
			last = time.Now()
			first = cmp.Or(first, last)
		}
		settled := turn || len(p.outputs) == 0 && sameOutputs(s.quiet, p.newest)
		var rest time.Duration
		for _, o := range p.newest {
			if w := s.Task.Templates[o.index].Wait; w != nil && !settled {
				rest = max(rest, min(w.Min-time.Since(last), w.Limit()-time.Since(first)))
			}
		}
		if rest > 0 {
			s.await(ctx, rest)
			continue
		}
		s.keep(p)
		s.report(p, "the task keeps its files")
		return p
	}
	return &pass{}
}

// keep writes the files of a rendering, and saves the state if it has changed.
func (s *Set) keep(p *pass) {
	s.quiet = nil
	if len(p.held) > 0 {
		s.quiet = p.newest
	}
	err := s.write(p)
	if accepted := err == nil && s.accept(p); accepted || len(p.outputs) > 0 {
		failed := s.save()
		err = cmp.Or(err, failed)
	}
	if err != nil {
		p.err = err
		s.polls = true
	}
}

// owed lists the templates with one of these change modes whose file has changed since the task was last started
// or notified.
func (s *Set) owed(modes ...string) (out []*model.Template) {
	for i, t := range s.Task.Templates {
		if f := s.state.Files[i]; f.Sum != f.Acted && slices.Contains(modes, t.ChangeMode) {
			out = append(out, t)
		}
	}
	return out
}

func rendered(list []*model.Template) string {
	names := seq.Map(list, func(t *model.Template) string { return t.DestPath })
	return fmt.Sprintf("Rendered anew: %.300s", strings.Join(names, ", "))
}

// restart restarts the task once the leader permits it, unless the rendered files have changed back by then.
func (s *Set) restart(ctx context.Context, b *hook.Build, a Actor) bool {
	done, err := a.Turn(ctx)
	if err != nil {
		if ctx.Err() == nil {
			s.tell("The task cannot restart for its templates, trying again: " + err.Error())
		}
		wake.Sleep(ctx, pollPause)
		return false
	}
	brief, cancel := context.WithTimeout(ctx, patience) // limit the time taken, because other instances are waiting to restart
	defer cancel()
	if s.peers {
		// Wait briefly before rendering. The permission to restart may arrive before the service update that shows the
		// previously restarted instance as ready again.
		wake.Sleep(brief, patience/4)
	}
	if len(s.wake) > 0 {
		s.refresh(brief, b, false)
	}
	owed := s.owed("restart")
	if len(owed) == 0 || ctx.Err() != nil {
		done()
		return false
	}
	s.Tell(rendered(owed) + "; the task restarts")
	a.Restart(done)
	return true
}

// notify sends each pending change signal, and runs each pending change script, once. It returns the last failure.
func (s *Set) notify(ctx context.Context, a Actor) (failure error) {
	owed := s.owed("signal", "script")
	did := map[string]bool{}
	if len(owed) == 0 || ctx.Err() != nil {
		return nil
	}
	s.Tell(rendered(owed))
	for _, t := range owed {
		what := "SIG" + strings.TrimPrefix(t.ChangeSignal, "SIG")
		act := func() error { return a.Signal(ctx, what) }
		c := t.ChangeScript
		if t.ChangeMode == "script" {
			what, act = fmt.Sprintf("%q %q", c.Command, c.Args), func() error { return a.Script(ctx, c) }
		}
		if did[what] {
			continue
		}
		did[what] = true
		err := act()
		if ctx.Err() != nil {
			return nil // the action stays pending until the agent has restarted
		} else if err != nil {
			s.Tell(s.mask(err.Error()))
			failure = err
		}
	}
	s.settle()
	return failure
}

// settle records that the task has taken all its files.
func (s *Set) settle() {
	for i := range s.state.Files {
		s.state.Files[i].Acted = s.state.Files[i].Sum
	}
	if err := s.save(); err != nil {
		s.tell(err.Error())
	}
}
