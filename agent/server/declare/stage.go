package declare

import (
	"context"
	"reflect"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/server/admit"
	"github.com/steppe-project/steppe/agent/server/apps/gitwatch"
	"github.com/steppe-project/steppe/agent/server/apps/settings"
	"github.com/steppe-project/steppe/agent/server/objects"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/agent/server/security/secrets"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/sealing"
	"github.com/steppe-project/steppe/model/acl"
)

// Services are a server's handlers on a fork of the state.
type Services struct {
	// Caller reaches the methods of the commands, behind the guard.
	Caller    rpc.Caller
	Admission *admit.Handlers
	Objects   *objects.Handlers
	Settings  *settings.Handlers
	Git       *gitwatch.Handlers
	Secrets   *secrets.Handlers
}

// stage is a fork of the state, on which one request reads and writes as its author.
type stage struct {
	*Services
	*recorder
	cfg    Config
	base   *state.Snapshot
	who    *acl.Principal
	keys   func() ([]*sealing.Key, error)
	opened *sealing.Cache
	// nodeIDs lists the nodes by their names.
	nodeIDs func() map[string][]string
	// warnings and notes are those of the object that is being written.
	warnings, notes []string
}

func (h *Handlers) newStage(ctx context.Context, planning bool) (*stage, error) {
	if _, err := h.cfg.Host.ReadIndex(ctx); err != nil {
		return nil, err
	}
	s := &stage{cfg: h.cfg, base: h.cfg.Store.Snapshot(), who: rpc.PrincipalOf(ctx), opened: &h.opened}
	s.recorder = newRecorder(h.cfg.Store, s.base, h.cfg.Now())
	s.Services = h.cfg.Stage(ctx, s.machine.Store(), s.recorder, planning)
	s.keys = sync.OnceValues(func() ([]*sealing.Key, error) { return h.cfg.Keys(ctx) })
	s.nodeIDs = sync.OnceValue(func() map[string][]string { return nodeIDsByName(s.base) })
	return s, nil
}

// frozen returns a copy of the stage as it is now, which refuses all writes and may thus be used concurrently.
func (s *stage) frozen(ctx context.Context) *stage {
	own := *s
	own.recorder = s.fork()
	own.Services, own.isFrozen, own.warnings, own.notes = s.cfg.Stage(ctx, own.machine.Store(), own.recorder, true), true, nil, nil
	return &own
}

func (s *stage) remark(warnings, notes []string) {
	s.warnings, s.notes = append(s.warnings, warnings...), append(s.notes, notes...)
}

func (s *stage) mayReadJobs(namespace string) bool {
	return s.who.May(acl.Namespace, namespace, acl.ReadJob)
}

// propose is for the kinds whose command has no handler that could work on a fork.
func (s *stage) propose(ctx context.Context, body fsm.Body) error {
	_, err := proposal.Writer{Store: s.machine.Store(), Proposer: s.recorder}.Propose(ctx, "", body)
	return err
}

// recorder applies commands to a fork, and collects those that succeed.
type recorder struct {
	machine  *fsm.FSM
	now      time.Time
	steps    []fsm.Body
	isFrozen bool
	// first has the place in steps of the write of a job, a variable or an app's record.
	first map[rowKey]int
}

type rowKey struct {
	kind            fsm.Kind
	namespace, name string
}

// newRecorder forks a snapshot, which must be of the store.
func newRecorder(store *state.Store, snap *state.Snapshot, now time.Time) *recorder {
	return &recorder{machine: fsm.NewAt(store.Fork(snap), store.MaxLevel()), now: now, first: map[rowKey]int{}}
}

func (r *recorder) fork() *recorder { return newRecorder(r.machine.Store(), r.snapshot(), r.now) }

func (r *recorder) snapshot() *state.Snapshot { return r.machine.Store().Snapshot() }

// ReadIndex implements loop.Host.
func (r *recorder) ReadIndex(context.Context) (uint64, error) { return r.snapshot().Index(), nil }

func (r *recorder) run(cmds ...fsm.Command) []fsm.Outcome {
	return r.machine.Apply(fsm.Entry{Index: r.snapshot().Index() + 1, Term: 1, Time: r.now.UnixNano(), Commands: cmds})
}

// try applies a command without collecting it.
func (r *recorder) try(cmd fsm.Command) error { return r.run(cmd)[0].Err }

// Propose implements loop.Host.
func (r *recorder) Propose(ctx context.Context, cmds ...fsm.Command) ([]fsm.Outcome, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if r.isFrozen {
		return nil, errDiffers
	}
	outcomes := r.run(cmds...)
	for i, out := range outcomes {
		if out.Err != nil || fsm.IsStale(out.Value) {
			continue
		}
		if err := r.collect(fsm.Step{Kind: uint16(cmds[i].Kind), Body: cmds[i].Body}); err != nil {
			return nil, err
		}
	}
	return outcomes, nil
}

// collect adds a step. The steps share one index in the log, unlike on the fork, so a second write of a row could not name the
// index that the first has given it. It takes the first one's place instead.
func (r *recorder) collect(step fsm.Step) error {
	body, err := step.DecodeDeclared()
	if err != nil {
		return err
	}
	key := rowKey{kind: fsm.Kind(step.Kind)}
	switch c := body.(type) {
	case *fsm.WriteObjects:
		if hasOnlySteps := len(c.Bases)+len(c.Put)+len(c.Delete)+len(c.Pods) == 0 && c.Set == ""; hasOnlySteps {
			return r.collectAll(c.Steps)
		}
	case *fsm.DeregisterJob:
		delete(r.first, rowKey{fsm.KindRegisterJob, c.Namespace, c.ID})
	case *fsm.RegisterJob:
		key.namespace, key.name = c.Job.Namespace, c.Job.ID
	case *fsm.PutVariable:
		key.namespace, key.name = c.Namespace, c.Path
	case *fsm.PutApp:
		key.namespace, key.name = c.App.Namespace, c.App.Name
	}
	if i, isSecond := r.first[key]; isSecond {
		replace(r.steps[i], body)
		return nil
	}
	if key.name != "" {
		r.first[key] = len(r.steps)
	}
	r.steps = append(r.steps, body)
	return nil
}

func (r *recorder) collectAll(steps []fsm.Step) error {
	for _, step := range steps {
		if err := r.collect(step); err != nil {
			return err
		}
	}
	return nil
}

// replace gives a command the content of a later one for the same row, and leaves what it expects of the row.
func replace(first, second fsm.Body) {
	switch c := first.(type) {
	case *fsm.RegisterJob:
		c.Job, c.KeepScaled = second.(*fsm.RegisterJob).Job, false
	case *fsm.PutVariable:
		c.KeyID, c.Data, c.SameAs = second.(*fsm.PutVariable).KeyID, second.(*fsm.PutVariable).Data, 0
	case *fsm.PutApp:
		index := c.App.ModifyIndex
		c.App = second.(*fsm.PutApp).App
		c.App.ModifyIndex = index
	}
}

// namespaceOf returns the namespace of a row, which may be nil.
func namespaceOf(row any) string {
	if row == nil {
		return ""
	}
	fields := reflect.ValueOf(row).Elem()
	if key := fields.FieldByName("Key"); key.IsValid() { // of a Kubernetes object
		fields = key
	}
	return fields.FieldByName("Namespace").String()
}
