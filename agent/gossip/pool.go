package gossip

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/internal/ratelog"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/model"
)

// Pool is this agent's membership in a gossip pool.
type Pool struct {
	cfg   Config
	list  *memberlist.Memberlist
	table *table
	ring  *memberlist.Keyring              // nil when not encrypted
	queue *memberlist.TransmitLimitedQueue // Steppe's own broadcasts

	transport *transport           // nil if Config.Transport is set
	wan       atomic.Pointer[Pool] // the WAN pool that also answers on this pool's port; see Config.LAN
	regions   sync.Map             // the region behind each address that a join federated with

	seal    atomic.Pointer[Seal]
	sealed  sync.Map // the last verified metadata of each server, by id
	retired retired
	telling sync.Mutex // serializes metadata updates

	now     atomic.Pointer[Meta]
	meta    atomic.Pointer[[]byte] // the encoded form of the current metadata (field now)
	members atomic.Int64           // the number of live members, for the broadcast queue
	leaving atomic.Bool
	tried   atomic.Bool
	self    atomic.Pointer[string] // address of this agent, once it is known
	twin    atomic.Pointer[string] // where peers saw another agent with this ID; see DuplicateAddr
	// elsewhere is set if a peer of the last join knows this agent at another address. That peer accepts the new
	// address only once the old one has failed, so the join must be repeated.
	elsewhere atomic.Bool
	ctx       context.Context // cancelled when the pool closes, which aborts all dials
	cancel    context.CancelFunc
	joins     sync.WaitGroup
	stop      func() error
	lines     ratelog.Lines // rate-limits the frequent log lines about agents of other clusters
}

// New binds the port and creates a pool with this agent as its only member. The caller must then call Run or
// Close.
func New(cfg Config) (*Pool, error) {
	if cfg.ID == "" || cfg.Logger == nil {
		return nil, model.Errorf(model.CodeInternal, "gossip: id and logger are required")
	}
	defaults := lanTiming
	if cfg.WAN {
		if err := cfg.Meta.federates(); err != nil {
			return nil, model.Errorf(model.CodeInternal, "gossip between regions: %w", err)
		}
		defaults = wanTiming
	}
	cfg.Timing = cfg.Timing.or(defaults)
	p := &Pool{cfg: cfg, table: newTable()}
	p.retired.ids = cfg.Retired
	p.seal.Store(cfg.Seal)
	p.tried.Store(len(cfg.RetryJoin) == 0)
	if err := p.encode(cfg.Meta); err != nil {
		return nil, err
	}
	p.queue = &memberlist.TransmitLimitedQueue{
		NumNodes:       func() int { return max(1, int(p.members.Load())) },
		RetransmitMult: 4,
	}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	mc, err := cfg.memberlistConfig(p)
	if err != nil {
		p.cancel()
		return nil, err
	}
	p.ring = mc.Keyring
	if p.list, err = memberlist.Create(mc); err != nil {
		p.cancel()
		return nil, errors.Join(model.Errorf(model.CodeInvalid, "gossip on %s: %w", cfg.Bind, err), mc.Transport.Shutdown())
	}
	self := p.list.LocalNode().Address() // read only once, because memberlist later modifies the node concurrently
	p.self.Store(&self)
	p.stop = sync.OnceValue(func() error {
		p.cancel()
		err := p.list.Shutdown()
		p.joins.Wait()
		return err
	})
	if cfg.LAN != nil {
		cfg.LAN.transport.wan.Store(p.transport)
		cfg.LAN.wan.Store(p)
	}
	return p, nil
}

func explainBind(c *Config, err error) error {
	attr := "ports.serf"
	if c.WAN {
		attr = "ports.wan"
	}
	if errtext.AddressInUse.In(err) {
		return model.Errorf(model.CodeConflict, "gossip address %s is used by another process: change %s or stop it", c.Bind, attr)
	}
	return model.Errorf(model.CodeInvalid, "gossip on %s: %w", c.Bind, err)
}

func (p *Pool) encode(m Meta) error {
	b, err := m.Encode()
	if err == nil {
		b, err = p.sign(b)
	}
	if err != nil {
		return err
	}
	p.now.Store(&m)
	p.meta.Store(&b)
	return nil
}

// Addr is this agent's gossip address as the others see it.
func (p *Pool) Addr() string { return *p.self.Load() }

// Members returns all members known, by id, this agent included.
func (p *Pool) Members() []Member { return p.table.list() }

// Member returns one member.
func (p *Pool) Member(id string) (Member, bool) { return p.table.get(id) }

// Subscribe returns a subscription to all changes; Close it.
func (p *Pool) Subscribe() *Subscription { return p.table.subscribe() }

// SetMeta replaces this agent's metadata, and gossips it to all members.
func (p *Pool) SetMeta(m Meta) error {
	p.telling.Lock()
	defer p.telling.Unlock()
	return p.tell(m)
}

func (p *Pool) tell(m Meta) error {
	if err := p.encode(m); err != nil {
		return err
	}
	if err := p.list.UpdateNode(leaveTimeout); err != nil {
		return model.Errorf(model.CodeUnavailable, "gossip: announce a change: %w", err)
	}
	return nil
}

// Run maintains the membership until ctx ends, and then closes the pool. It tries RetryJoin until an address
// answers and again whenever no server is known, retries failed members, and forgets those that are long gone.
func (p *Pool) Run(ctx context.Context) error {
	defer func() { _ = p.Close() }() // the normal path calls Close below, and reports its error
	again := time.NewTimer(0)
	defer again.Stop()
	backoff := retryMin
	longest := retryMax
	todo := p.candidates()
	if p.cfg.WAN {
		longest = wanRetryMax
	}
	tick := time.NewTicker(p.cfg.Timing.Rejoin)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return p.Close()
		case <-again.C:
			if len(p.cfg.RetryJoin) == 0 {
				continue
			}
			if len(todo) == 0 && (p.lost() || p.elsewhere.Load()) && !p.cfg.WAN {
				todo = p.candidates()
			}
			if len(todo) > 0 && !p.leaving.Load() {
				todo = p.retryJoin(ctx, todo, backoff)
				backoff = retry.Double(backoff, retryMin, longest)
			} else {
				backoff = retryMin
			}
			p.tried.Store(true)
			again.Reset(retry.Jitter(backoff))
		case <-tick.C:
			p.table.reap(time.Now())
			if !p.leaving.Load() {
				p.rejoin(ctx)
			}
		}
	}
}

// Leave tells the other members that this agent is leaving on purpose. Afterwards, call Close or end Run.
func (p *Pool) Leave(ctx context.Context) error {
	p.leaving.Store(true)
	timeout := leaveTimeout
	if d, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(d))
	}
	deadline := time.NewTimer(timeout)
	defer deadline.Stop()
	if !p.alone() {
		sent := make(chan struct{})
		p.departed(p.cfg.ID, sent)
		select {
		case <-sent:
		case <-deadline.C: // stop waiting; members that missed the leave will see this agent as failed
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	if err := p.list.Leave(timeout); err != nil {
		return model.Errorf(model.CodeUnavailable, "gossip: leave: %w", err)
	}
	return nil
}

// Close stops gossiping without notice. The others will see this agent as failed, unless Leave was called.
func (p *Pool) Close() error { return p.stop() }

// Health returns memberlist's health score, which rises when this agent responds slowly. 0 is best.
func (p *Pool) Health() int { return p.list.GetHealthScore() }

// NotifyJoin implements memberlist.EventDelegate.
func (p *Pool) NotifyJoin(n *memberlist.Node) {
	p.members.Add(1)
	m, err := memberOf(n, StatusAlive)
	if err != nil {
		p.cfg.Logger.Error("cannot decode the metadata of a member", "id", n.Name, "error", err)
		return
	}
	p.table.set(EventJoin, m)
}

// NotifyLeave implements memberlist.EventDelegate. Memberlist does not tell a leave
// from a failure here, so the member's own announcement decides.
func (p *Pool) NotifyLeave(n *memberlist.Node) {
	p.members.Add(-1)
	p.table.change(n.Name, func(m *Member) EventType {
		m.Status, m.Since = StatusFailed, time.Now()
		if m.Since.Sub(m.leaving) < intentMemory {
			m.Status = StatusLeft
			return EventLeave
		}
		return EventFail
	})
}

// NotifyUpdate implements memberlist.EventDelegate.
func (p *Pool) NotifyUpdate(n *memberlist.Node) {
	m, err := memberOf(n, StatusAlive)
	if err != nil {
		p.cfg.Logger.Error("cannot decode the metadata of a member", "id", n.Name, "error", err)
		return
	}
	p.table.change(n.Name, func(old *Member) EventType {
		m.Since, m.leaving = old.Since, old.leaving
		*old = m
		return EventUpdate
	})
}

// NotifyConflict implements memberlist.ConflictDelegate.
func (p *Pool) NotifyConflict(existing, other *memberlist.Node) {
	p.lines.Log(p.cfg.Logger, slog.LevelError, existing.Name+" "+other.Address(),
		"two agents use the same id, and the second is ignored. If one has moved to another address, this ends when the old address is known to have failed; "+
			"otherwise give the second a data directory of its own",
		"id", existing.Name, "first", existing.Address(), "second", other.Address())
}

// NotifyAlive implements memberlist.AliveDelegate: an error refuses the member.
func (p *Pool) NotifyAlive(n *memberlist.Node) error {
	m, err := DecodeMeta(n.Meta)
	switch {
	case err != nil:
	case p.cfg.WAN:
		err = m.federates()
	case !p.cfg.WAN && m.Region != p.cfg.Meta.Region:
		err = fmt.Errorf("it belongs to region %q, this agent to %q", m.Region, p.cfg.Meta.Region)
	}
	if err == nil && n.Name == p.cfg.ID {
		return nil // accept: memberlist must see stale data about this agent to refute it
	}
	if err == nil {
		p.learnRecovery(n, m)
		err = p.foreign(m)
		if err == nil {
			err = p.unproven(n.Name, m, n.Meta)
		}
	}
	if err == nil && p.Retired(m) {
		err = errors.New("its cluster was recovered without it: run steppe join on its machine")
	}
	if err != nil {
		p.lines.Log(p.cfg.Logger, slog.LevelWarn, n.Name+err.Error(), "refused a member", "id", n.Name, "addr", n.Address(), "reason", err.Error())
		return errors.New("refused")
	}
	return nil
}

func memberOf(n *memberlist.Node, status Status) (Member, error) {
	meta, err := DecodeMeta(n.Meta)
	if err != nil {
		return Member{}, err
	}
	return Member{
		ID: n.Name, Addr: net.JoinHostPort(n.Addr.String(), fmt.Sprint(n.Port)), Status: status, Meta: meta, Since: time.Now(),
	}, nil
}
