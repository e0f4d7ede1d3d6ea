package sim

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"time"

	"github.com/steppe-project/steppe/sim/engine"

	"github.com/steppe-project/steppe/agent/consensus"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/server/admit"
	"github.com/steppe-project/steppe/agent/server/migrate"
	"github.com/steppe-project/steppe/agent/server/nodes/coldstart"
	"github.com/steppe-project/steppe/agent/server/nodes/liveness"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/feature"
)

// server is one simulated server. It shares the simulated Raft log with the others, but has its own state, handlers and leader
// control loops, which end with its process.
type server struct {
	w    *world
	name string
	life *engine.Life // nil while it is down

	store       *state.Store
	hasher      state.Hasher
	machine     *fsm.FSM
	applied     uint64
	appliedTime int64
	stored      []byte // the state snapshot saved on the server's disk
	storedAt    uint64
	storedTime  int64
	time        *consensus.Clock

	engine.Clock // the clock of the server's machine

	term     uint64 // the term in which it believes it leads, or 0
	contact  time.Time
	stamped  int64
	pending  []*proposal
	diskFull bool

	rpc      *rpc.Server
	leases   *liveness.Inbox
	lead     *lead
	sessions map[string]*session
	dialed   []*session // all open sessions, registered or not
	feed     *state.Subscription
	renewing map[string]*session
}

func (s *server) running() bool { return s.life != nil && !s.life.Paused() }

// clock returns this server's view of the cluster's time.
func (s *server) clock() time.Time { return s.time.Now() }

var quiet = slog.New(slog.NewTextHandler(io.Discard, nil))

// up starts the process if there is none.
func (s *server) up() {
	if s.life == nil {
		s.start()
	}
}

// start starts the process: from the snapshot on its disk, and the log after it.
func (s *server) start() {
	w := s.w
	s.life = w.NewLife()
	s.store = state.New()
	s.machine = fsm.New(s.store)
	s.time = &consensus.Clock{
		Wall: s.Wall, Elapsed: func() time.Duration { return s.Ticks().Sub(engine.Epoch) },
		Newest: func() int64 { return s.appliedTime }, Leads: func() bool { return s.lead != nil },
	}
	s.appliedTime = 0
	s.applied = s.store.Snapshot().Index()
	if s.stored != nil {
		if err := s.machine.Restore(bytes.NewReader(s.stored)); err != nil {
			w.Fail("%s cannot restore its own snapshot: %v", s.name, err)
			return
		}
		s.applied, s.appliedTime = s.storedAt, s.storedTime
	}
	s.sessions, s.renewing = map[string]*session{}, map[string]*session{}
	_, s.feed = s.store.Subscribe(state.TableAllocs)
	s.rpc = rpc.NewServer(rpc.Config{Logger: quiet})
	s.leases = liveness.NewInbox(liveness.New(leaseTTL, gossip{w}), s.store, proposer{s}, s.Ticks, quiet)
	s.leases.Register(s.rpc)
	admit.New(admit.Config{
		Store: s.store, Proposer: proposer{s}, Region: model.DefaultRegion, Now: s.clock, NewID: w.ID, Seen: s.leases.Seen,
	}).Register(s.rpc)
	coldstart.New(coldstart.Config{Store: s.store, Heard: s.leases.Renewed, Now: s.clock}).Register(s.rpc)
	s.life.After(w.Between(0, renewInterval), s.sendRenewals)
	w.Tracef("%s starts at index %d", s.name, s.applied)
}

// crash ends the process. Pending proposals are lost. Committed entries are on the disks
// of a majority, so the server gets them again after a restart.
func (s *server) crash() {
	s.w.Tracef("%s crashes", s.name)
	s.abdicate()
	s.life.End()
	s.life = nil
	dialed := s.dialed
	s.dialed = nil
	for _, ss := range dialed {
		ss.closed = true
		if s.w.Linked(s.name, ss.n.name) {
			ss.hangUp()
		} else {
			ss.breakLater()
		}
	}
	s.store, s.machine, s.rpc, s.leases, s.sessions = nil, nil, nil, nil, nil
	s.pending, s.diskFull = nil, false
}

// snapshot keeps the state on disk, as Raft does now and then.
func (s *server) snapshot() {
	var b bytes.Buffer
	if _, err := s.machine.Snapshot().WriteTo(&b); err != nil {
		s.w.Fail("%s cannot write a snapshot: %v", s.name, err)
		return
	}
	s.stored = b.Bytes()
	s.storedAt = s.applied
	s.storedTime = s.appliedTime
}

// install replaces the state by another server's.
func (s *server) install(from *server) {
	s.w.Tracef("%s gets a snapshot of %s at %d", s.name, from.name, from.applied)
	var b bytes.Buffer
	if _, err := from.machine.Snapshot().WriteTo(&b); err != nil {
		s.w.Fail("%s cannot write a snapshot: %v", from.name, err)
		return
	}
	if err := s.machine.Restore(&b); err != nil {
		s.w.Fail("%s cannot restore the snapshot of %s: %v", s.name, from.name, err)
		return
	}
	s.applied, s.appliedTime = from.applied, from.appliedTime
	s.w.checks.applied(s)
	s.changed()
}

// apply applies the next entry.
func (s *server) apply(index uint64) []fsm.Outcome {
	l := s.w.ledger
	if index != s.applied+1 {
		s.w.Fail("%s applies %d after %d", s.name, index, s.applied)
		return nil
	}
	raw := l.entries[index-l.first]
	e, err := fsm.DecodeEntry(index, raw.term, raw.data)
	if err != nil {
		s.w.Fail("entry %d: %v", index, err)
		return nil
	}
	outcomes := s.machine.Apply(e)
	s.applied, s.appliedTime = index, e.Time
	s.time.Applied(e.Time, e.Term)
	s.w.checks.applied(s)
	s.changed()
	return outcomes
}

// changed notifies the node sessions and the leader's control loops of new state.
func (s *server) changed() {
	s.life.After(0, s.distribute)
	if s.lead != nil {
		s.lead.poke()
	}
}

// elected begins a term.
func (s *server) elected(term uint64) {
	s.term, s.contact = term, s.w.Now
	s.leadSoon(term)
}

// leadSoon starts the leader's components after a short time. As with consensus.Config.FirstCommands, it first commits the feature level.
func (s *server) leadSoon(term uint64) {
	if s.term != term {
		return
	}
	s.life.After(s.w.Between(time.Millisecond, 20*time.Millisecond), func() {
		if s.term != term || s.lead != nil {
			return
		}
		switch cmds, err := migrate.Commands(s.store.Snapshot(), feature.Newest); {
		case err != nil:
			s.w.Fail("%s cannot migrate: %v", s.name, err)
		case len(cmds) > 0:
			s.w.ledger.enqueue(s, cmds, func(proposed) { s.leadSoon(term) })
		default:
			s.lead = newLead(s)
		}
	})
}

// depose stops this server's leader components and fails its pending proposals.
func (s *server) depose(why string) {
	s.w.Tracef("%s no longer leads: %s", s.name, why)
	s.abdicate()
	pending := s.pending
	s.pending = nil
	for _, p := range pending {
		s.unknown(p)
	}
}

func (s *server) abdicate() {
	s.term = 0
	if s.lead != nil {
		s.lead.end()
		s.lead = nil
	}
}

// unknown tells a proposer that the outcome of its proposal is unknown.
func (s *server) unknown(p *proposal) {
	if s.life != nil {
		s.life.After(0, func() { p.done(proposed{err: errUnknown}) })
	}
}

// ask forwards a request from this server to the leader, as production does. done gets the result, unless this
// server's process has ended.
func (s *server) ask(handle func(ctx context.Context, at *server) error, done func(error)) {
	w, mine := s.w, s.life
	to := w.ledger.leader
	if to == nil {
		mine.After(w.Delay(), func() { done(errNoLeader) })
		return
	}
	w.Call(s.name, to.name, func(reply func(error)) {
		if to.life == nil {
			return // the simulator treats a refused connection as a missing reply
		}
		to.life.Run(func() {
			if to.lead == nil {
				reply(model.Errorf(model.CodeNotLeader, "this server does not lead"))
				return
			}
			to.life.Spawn(func(ctx context.Context) {
				err := handle(ctx, to)
				if engine.Cut(ctx) {
					return
				}
				reply(err)
			})
		})
	}, func(err error) { mine.Run(func() { done(err) }) })
}

var errNoLeader = model.Errorf(model.CodeUnavailable, "no leader is known")

// gossip simulates the servers' failure detection for nodes.
type gossip struct{ w *world }

// Dead implements liveness.Members. An agent is dead if no other agent has reached it for a while.
func (g gossip) Dead(id string) bool {
	for _, n := range g.w.nodes {
		if n.id == id {
			return !n.unheardSince.IsZero() && g.w.Now.Sub(n.unheardSince) > gossipDelay
		}
	}
	return false
}

// gossipDelay is how long gossip takes to declare an unreachable agent dead.
const gossipDelay = 3 * time.Second

// listen periodically records which nodes no other agent can reach.
func (w *world) listen() {
	for _, n := range w.nodes {
		heard := false
		for _, s := range w.servers {
			heard = heard || s.running() && w.Linked(s.name, n.name)
		}
		for _, o := range w.nodes {
			heard = heard || o != n && o.running() && w.Linked(o.name, n.name)
		}
		switch {
		case heard && n.running():
			n.unheardSince = time.Time{}
		case n.unheardSince.IsZero():
			n.unheardSince = w.Now
		}
	}
	w.After(500*time.Millisecond, w.listen)
}
