package agent

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/steppe-project/steppe/agent/admin"
	"github.com/steppe-project/steppe/agent/config"
	"github.com/steppe-project/steppe/agent/consensus"
	"github.com/steppe-project/steppe/agent/consensus/datadir"
	"github.com/steppe-project/steppe/agent/gossip"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/rpc/port"
	"github.com/steppe-project/steppe/agent/trust"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
)

// Stopped contacts the cluster on behalf of an agent that is not running, using what is left in its data
// directory.
type Stopped struct {
	a *Agent
	// others are the RPC addresses at which other servers may be reachable.
	others []string
	seats  []consensus.Server // the Raft configuration; nil if the log cannot be read
	hasLog bool
	fault  error // why it cannot connect to the cluster, if it cannot
}

// OpenStopped reads a stopped agent's data directory. The caller must call Close.
func OpenStopped(cfg *config.Config) *Stopped {
	logs, err := NewLogs(cfg, io.Discard)
	s := &Stopped{a: &Agent{cfg: cfg}, fault: err}
	if _, statErr := os.Stat(filepath.Join(cfg.DataDir, "server", "raft")); statErr == nil {
		// A server is no member of a cluster that was recovered without it.
		s.hasLog = !admin.Marked(cfg.DataDir, admin.SupersededFile)
	}
	if err != nil {
		return s
	}
	s.a.log = logs.Logger()
	if s.hasLog {
		asServer := *cfg
		asServer.Server.Enabled = true
		found, _, _, err := Recover(&asServer, logs, false, false)
		s.hasLog = !errors.Is(err, consensus.ErrNeverMember)
		if err == nil {
			s.seats = found.Servers
		}
	}
	s.fault = s.connect()
	return s
}

func (s *Stopped) connect() (err error) {
	a := s.a
	if a.dir, err = datadir.Open(a.cfg.DataDir); err != nil {
		return err
	}
	a.id = a.dir.ID()
	if a.ends, err = resolve(a.cfg); err != nil {
		return err
	}
	if err := a.openRing(); err != nil {
		return err
	}
	if err := a.secure(); err != nil {
		return err
	}
	if own := s.certificate(); own != nil {
		a.security.SetOwn(*own)
	}
	a.pool = rpc.NewPool(a.security, a.log)
	for _, seat := range s.seats {
		if seat.ID != a.id {
			s.others = append(s.others, seat.Addr)
		}
	}
	for _, addr := range s.peers() {
		s.others = append(s.others, net.JoinHostPort(hostOf(addr), strconv.Itoa(a.cfg.Ports.RPC)))
	}
	return nil
}

// certificate is the agent's own. A server signs a new one, because its file may be lost or expired.
func (s *Stopped) certificate() *port.Own {
	dir := trust.Dir(s.a.cfg.DataDir)
	if own, err := dir.Temporary(s.a.identity()); err == nil && own != nil {
		return own
	}
	own, _ := dir.Load() // without one the other servers do not answer
	return own
}

// peers are the gossip addresses of other agents.
func (s *Stopped) peers() []string {
	all := append(s.a.rememberedPeers(), s.a.joinAddrs()...)
	slices.Sort(all)
	return slices.DeleteFunc(slices.Compact(all), func(addr string) bool { return addr == s.a.ends.serf.advertise })
}

// Close releases the data directory.
func (s *Stopped) Close() error { return s.a.release() }

// electionPause is the interval between polls of a server that knows no leader yet.
const electionPause = 100 * time.Millisecond

// awaitLeader returns the given server once it reports a leader other than this agent, which may have been killed a
// moment ago. It returns nil if the server does not answer.
func (s *Stopped) awaitLeader(ctx context.Context, server rpc.Caller) rpc.Caller {
	for {
		leader, err := msg.StatusLeader.Call(ctx, server, &msg.StatusRequest{})
		if err == nil && leader.Value != "" && leader.Value != s.a.ends.rpc.advertise {
			return server
		}
		if err != nil && !rpc.Answers(ctx, server) {
			return nil
		}
		if !wake.Sleep(ctx, electionPause) {
			return nil
		}
	}
}

// led finds another server that knows a leader; nil if there is none.
func (s *Stopped) led(ctx context.Context) rpc.Caller {
	ctx, cancel := context.WithTimeout(ctx, departPatience)
	defer cancel()
	found := make(chan rpc.Caller, len(s.others))
	for _, addr := range s.others {
		go func() { found <- s.awaitLeader(ctx, s.a.pool.At(addr)) }() // ends with ctx
	}
	for range s.others {
		if server := <-found; server != nil {
			return server
		}
	}
	return nil
}

// Needed returns the reason why the cluster may still depend on this server's data, or "" if the data can be deleted
// safely.
func (s *Stopped) Needed(ctx context.Context) string {
	switch {
	case !s.hasLog:
		return ""
	case s.fault != nil:
		return "this server's data may be the cluster's last, and the other servers cannot be asked: " + s.fault.Error()
	case s.led(ctx) != nil:
		return ""
	case s.seats == nil:
		return "this server's data may be the cluster's last: its log is damaged, and no other server knows a leader"
	}
	return needed(s.a.id, s.seats, func(o consensus.Server) bool { return o.Voter && rpc.Answers(ctx, s.a.pool.At(o.Addr)) })
}

// Leave takes the agent out of Raft and gossip.
func (s *Stopped) Leave(ctx context.Context) error {
	if s.fault != nil {
		return s.fault
	}
	var unseated error
	if s.hasLog && len(s.others) > 0 {
		unseated = s.unseat(ctx)
	}
	return errors.Join(unseated, s.leaveGossip(ctx))
}

func (s *Stopped) unseat(ctx context.Context) error {
	server := s.led(ctx)
	if server == nil {
		return errors.New("no other server knows a leader")
	}
	ctx, cancel := context.WithTimeout(ctx, departPatience)
	defer cancel()
	_, err := msg.RaftRemovePeer.Call(ctx, server, &msg.RaftPeerRequest{ID: s.a.id, Leaving: true})
	if model.CodeOf(err) == model.CodeNotFound {
		return nil
	}
	return err
}

// gossipPatience is the timeout for telling other agents that this one leaves.
const gossipPatience = 3 * time.Second

// leaveGossip joins gossip under the stopped agent's id, in order to announce that it leaves.
func (s *Stopped) leaveGossip(ctx context.Context) error {
	a, peers := s.a, s.peers()
	if len(peers) == 0 {
		return nil
	}
	a.name = a.cfg.Name
	if a.name == "" {
		a.name, _ = os.Hostname() // only shown to people
	}
	pool, err := gossip.New(gossip.Config{ID: a.id, Bind: a.ends.serf.bind, Advertise: a.ends.serf.advertise,
		Meta: a.meta(), Keys: a.ring.Keys(), Logger: a.log})
	if err != nil {
		return err
	}
	defer pool.Close()
	ctx, cancel := context.WithTimeout(ctx, gossipPatience)
	defer cancel()
	if joined, err := pool.Join(ctx, peers); joined == 0 {
		return err
	}
	return pool.Leave(ctx)
}
