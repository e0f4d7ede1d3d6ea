// Package declare plans, applies and exports the objects of the table of kinds.
//
// A change is first made on one fork of the state. Each object that differs goes through the handler of its own command, with
// the author's rights. The commands that those handlers propose are collected, and committed by one log entry.
//
// Contract and invariants:
//
//   - A plan and an apply are the same rehearsal. A plan writes nothing, neither to the state nor elsewhere. An apply has the
//     nodes make the directories of new volumes before its commit, as the command does.
//   - An object is compared only for a caller who may read it, and joins a set only for one who may write it.
//   - No plan, error or export has the value of a secret. Only those of Compose and Kubernetes files are opened for their sender,
//     if that could read them once they are applied.
//
// Example:
//
//	declare.New(declare.Config{Store: store, Host: host, Stage: handlersOn}).Register(srv)
package declare

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/apps/releases"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/keylock"
	"github.com/steppe-project/steppe/internal/sealing"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/insight"
	"github.com/steppe-project/steppe/model/kinds"
	"github.com/steppe-project/steppe/model/loss"
	"github.com/steppe-project/steppe/model/repos"
)

// Config is what Handlers needs. All fields are required.
type Config struct {
	Store  *state.Store
	Host   loop.Host
	Region string
	Now    func() time.Time
	// Stage returns the server's handlers on a fork. With planning, they must change nothing outside of it.
	Stage func(ctx context.Context, fork *state.Store, host loop.Host, planning bool) *Services
	// Keys returns the keys for sealed values, of which the first is for new ones.
	Keys func(context.Context) ([]*sealing.Key, error)
	// Turn keeps other releases out of some namespaces, and HoldSources the leader from some repositories.
	Turn        func(ctx context.Context, namespaces ...string) (snap *state.Snapshot, end func(), err error)
	HoldSources func(ctx context.Context, keys []string) (release func(), err error)
	// Follow simulates what becomes of the instances after some commands.
	Follow func(context.Context, []fsm.Command) (*insight.Answer, *state.Store, error)
	// Outlook says what the loss of each machine would cost in a fork, or returns nil if that takes too long to tell.
	Outlook func(context.Context, *state.Store) *loss.Outlook
}

// Handlers answers the calls of this package.
type Handlers struct {
	cfg    Config
	writer proposal.Writer
	// room bounds the plans and exports under way, and staging has one change at a time staged.
	room, staging *keylock.Pool
	// editing keeps a second edit from comparing its version before the first is committed.
	editing sync.Mutex
	opened  sealing.Cache
}

// maxReaders is small, because each plan and export takes all cores and a fork of the state.
const maxReaders = 3

// New makes the handlers.
func New(cfg Config) *Handlers {
	return &Handlers{cfg: cfg, writer: proposal.Writer{Store: cfg.Store, Proposer: cfg.Host}, room: keylock.NewPool(maxReaders), staging: keylock.NewPool(1)}
}

// inTurn makes a handler wait for room, which callers share fairly.
func inTurn[Req, Resp any](h *Handlers, handle func(context.Context, *Req) (*Resp, error)) func(context.Context, *Req) (*Resp, error) {
	return func(ctx context.Context, r *Req) (*Resp, error) {
		leave, err := h.room.Acquire(ctx, rpc.Party(rpc.PrincipalOf(ctx)))
		if err != nil {
			return nil, err
		}
		defer leave()
		return handle(ctx, r)
	}
}

// Register adds the handlers to srv.
func (h *Handlers) Register(srv *rpc.Server) {
	rpc.Handle(srv, msg.DeclarePlan, inTurn(h, h.plan))
	rpc.Handle(srv, msg.DeclareApply, h.apply)
	rpc.Handle(srv, msg.DeclareExport, inTurn(h, h.export))
	rpc.Handle(srv, msg.DeclareForms, h.forms)
	rpc.Handle(srv, msg.DeclareRead, h.readObject)
	rpc.Handle(srv, msg.DeclareOpen, h.openValue)
	rpc.Handle(srv, msg.DeclareKey, h.publicKey)
}

func invalid(format string, args ...any) error {
	return model.Errorf(model.CodeInvalid, format, args...)
}

func conflict(format string, args ...any) error {
	return model.Errorf(model.CodeConflict, format, args...)
}

func (h *Handlers) publicKey(ctx context.Context, _ *msg.Empty) (*msg.SealingKeyResponse, error) {
	keys, err := h.cfg.Keys(ctx)
	if err != nil {
		return nil, err
	}
	return &msg.SealingKeyResponse{PublicKey: keys[0].Public()}, nil
}

func (h *Handlers) plan(ctx context.Context, r *msg.DeclareRequest) (*msg.DeclareResponse, error) {
	c, err := h.rehearse(ctx, r, true)
	if err != nil {
		return nil, err
	}
	if c.result.Writes {
		if _, err := h.check(ctx, c.base, c.command()); err != nil {
			return nil, err
		}
	}
	if r.Options.Forecast && len(c.steps) > 0 {
		if c.result.Effects, err = c.forecast(ctx); err != nil {
			return nil, err
		}
	}
	c.addPending(c.base)
	return &msg.DeclareResponse{WriteMeta: msg.WriteMeta{Index: c.base.Index()}, Result: c.result}, nil
}

// attempts is how often a change is made anew because others have written its objects meanwhile.
const attempts = 4

func (h *Handlers) apply(ctx context.Context, r *msg.DeclareRequest) (*msg.DeclareResponse, error) {
	if _, err := h.cfg.Host.ReadIndex(ctx); err != nil {
		return nil, err
	}
	if r.RequestID != "" && h.cfg.Store.Snapshot().Request(r.RequestID) != nil { // a retry only learns what is still under way
		c, err := h.read(ctx, r, true)
		if err != nil {
			return nil, err
		}
		c.addPending(c.base)
		return &msg.DeclareResponse{WriteMeta: msg.WriteMeta{Index: c.base.Index()}, Result: c.result}, nil
	}
	if r.Options.Edit != nil {
		h.editing.Lock()
		defer h.editing.Unlock()
	}
	for range attempts {
		c, err := h.rehearse(ctx, r, false)
		if err != nil {
			return nil, err
		}
		if r.Options.Digest != "" && r.Options.Digest != c.result.Digest {
			return nil, conflict("the files or the cluster are not as they were in the plan: plan again")
		}
		committed := !c.result.Writes
		if !committed {
			if committed, err = h.commit(ctx, c.stage, c.command(), r.RequestID); err != nil {
				return nil, err
			}
		}
		if committed {
			c.awaitLabels(ctx)
			c.addPending(h.cfg.Store.Snapshot())
			return &msg.DeclareResponse{WriteMeta: msg.WriteMeta{Index: h.cfg.Store.Snapshot().Index()}, Result: c.result}, nil
		}
	}
	return nil, conflict("somebody else keeps changing these objects: try again")
}

// check applies the whole command to another fork, as the log will. It returns the command in the form of the log.
func (h *Handlers) check(ctx context.Context, snap *state.Snapshot, body *fsm.Declare) (fsm.Command, error) {
	cmd, err := fsm.NewCommand(body)
	if err != nil {
		return cmd, err
	}
	if len(cmd.Body) > maxChangeBytes {
		return cmd, invalid("the change has %d MiB, and the limit is %d: apply some of the directories first", len(cmd.Body)>>20, maxChangeBytes>>20)
	}
	return cmd, proposal.Conceal(rpc.PrincipalOf(ctx), newRecorder(h.cfg.Store, snap, h.cfg.Now()).try(cmd))
}

// commit proposes what a stage has collected. It reports false if the state is no longer the one that this was made for.
func (h *Handlers) commit(ctx context.Context, s *stage, body *fsm.Declare, requestID string) (committed bool, err error) {
	namespaces, sources := s.touched()
	if len(namespaces) > 0 {
		_, end, err := h.cfg.Turn(ctx, namespaces...)
		if err != nil {
			return false, err
		}
		defer end()
	}
	release, err := h.cfg.HoldSources(ctx, sources)
	if err != nil {
		return false, err
	}
	defer release()

	now := h.cfg.Store.Snapshot()
	if s.overlaps(now, body) {
		return false, nil
	}
	cmd, err := h.check(ctx, now, body)
	if err != nil {
		_, isOwnFault := h.check(ctx, s.base, body)
		return false, isOwnFault
	}
	if err := h.writer.CheckRoom(body, append(seq.Map(body.Put, func(r kinds.Record) string { return r.Key.Namespace }), namespaces...)...); err != nil {
		return false, err
	}
	out, err := h.propose(ctx, requestID, body, cmd.Body)
	if out.Err != nil { // a write has come between, and the next rehearsal says what is in the way
		return false, nil
	}
	return err == nil, err
}

// touched returns the namespaces in which the stage has changed what is stored, and the keys of the sources that it has changed.
func (s *stage) touched() (namespaces, sources []string) {
	for _, table := range []state.Table{
		state.TableJobs, state.TableVariables, state.TableApps, state.TableReleases, state.TableObjects, state.TableSources,
		state.TableVolumes, state.TableCSIVolumes,
	} {
		for _, c := range state.Diff(s.base, s.snapshot(), table) {
			for _, row := range []any{c.Before, c.After} {
				if namespace := namespaceOf(row); namespace != "" {
					seq.AddOnce(&namespaces, namespace)
				}
				if source, is := row.(*repos.Source); is {
					sources = append(sources, source.Key())
				}
			}
		}
	}
	slices.Sort(sources)
	return namespaces, slices.Compact(sources)
}

// overlaps reports whether others have written a row since the stage began that it writes too. Jobs, variables and settings
// need no look, because their commands compare indexes.
func (s *stage) overlaps(now *state.Snapshot, body *fsm.Declare) bool {
	for _, table := range []state.Table{state.TableReleases, state.TableSources, state.TableApps} {
		theirs := map[string]bool{}
		for _, c := range state.Diff(s.base, now, table) {
			theirs[c.Key] = true
		}
		if slices.ContainsFunc(state.Diff(s.base, s.snapshot(), table), func(c state.Change) bool { return theirs[c.Key] }) {
			return true
		}
	}
	keys := append(seq.Map(body.Put, func(r kinds.Record) kinds.Key { return r.Key }), body.Forget...)
	return slices.ContainsFunc(keys, func(key kinds.Key) bool { return s.base.Declared(key) != now.Declared(key) })
}

// addPending lists what has yet to reach its goal, or has just begun, among the apps of the files.
func (c *change) addPending(snap *state.Snapshot) {
	for _, key := range c.released {
		if !c.mayReadJobs(key.Namespace) {
			continue
		}
		known := c.base.Releases(key.Namespace, key.Name)
		for _, r := range snap.Releases(key.Namespace, key.Name) {
			isNew := r.Work != nil && c.base.Release(r.Namespace, r.App, r.Number) == nil || len(known) == 0
			if r.Status.Active() || isNew {
				c.result.Releases = append(c.result.Releases, releases.View(r))
			}
		}
		if s := snap.Source(key.Namespace, key.Name); s != nil && !s.Main.Ended() {
			c.result.Deploys = append(c.result.Deploys, model.NamespacedID{Namespace: key.Namespace, ID: key.Name})
		}
	}
}
