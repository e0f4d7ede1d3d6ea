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

	"github.com/steppe-project/steppe/agent/address"
	"github.com/steppe-project/steppe/agent/admin"
	"github.com/steppe-project/steppe/agent/certs"
	"github.com/steppe-project/steppe/agent/config"
	"github.com/steppe-project/steppe/agent/consensus"
	"github.com/steppe-project/steppe/agent/consensus/datadir"
	"github.com/steppe-project/steppe/agent/gossip"
	"github.com/steppe-project/steppe/agent/logs"
	"github.com/steppe-project/steppe/agent/repair"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/port"
	"github.com/steppe-project/steppe/agent/trust"
)

// Stopped contacts the cluster on behalf of an agent that is not running, using what is left in its data
// directory.
type Stopped struct {
	a *Agent
	repair.Seat
}

// OpenStopped reads a stopped agent's data directory. The caller must call Close.
func OpenStopped(cfg *config.Config) *Stopped {
	hub, err := logs.New(cfg, io.Discard)
	s := &Stopped{a: &Agent{cfg: cfg}}
	s.Fault = err
	if _, statErr := os.Stat(filepath.Join(cfg.DataDir, "server", "raft")); statErr == nil {
		// If the cluster was recovered without this server, or has removed it, the server is no longer a member.
		s.HasLog = admin.Excluded(cfg.DataDir) == ""
	}
	if err != nil {
		return s
	}
	s.a.log = hub.Logger()
	if s.HasLog {
		asServer := *cfg
		asServer.Server.Enabled = true
		found, _, _, err := Recover(&asServer, hub, false, false)
		s.HasLog = !errors.Is(err, consensus.ErrNeverMember)
		if err == nil {
			s.Servers = found.Servers
		}
	}
	s.Fault = s.connect()
	return s
}

func (s *Stopped) connect() (err error) {
	a := s.a
	if a.dir, err = datadir.Open(a.cfg.DataDir); err != nil {
		return err
	}
	a.id = a.dir.ID()
	if a.ends, err = address.Resolve(a.cfg); err != nil {
		return err
	}
	if err := a.secure(); err != nil {
		return err
	}
	if own := s.certificate(); own != nil {
		a.cert.Security.SetOwn(*own)
	}
	a.pool = rpc.NewPool(a.cert.Security, a.log)
	s.ID, s.Addr = a.id, a.ends.RPC.Advertise
	s.Pool = a.pool
	for _, seat := range s.Servers {
		if seat.ID != a.id {
			s.Others = append(s.Others, seat.Addr)
		}
	}
	for _, addr := range s.peers() {
		s.Others = append(s.Others, net.JoinHostPort(certs.HostOf(addr), strconv.Itoa(a.cfg.Ports.RPC)))
	}
	return nil
}

// certificate provides the stopped agent's certificate. A server signs a new one, because its file may be lost or expired.
func (s *Stopped) certificate() *port.Own {
	dir := trust.Dir(s.a.cfg.DataDir)
	if own, err := dir.Temporary(s.a.cert.Identity()); err == nil && own != nil {
		return own
	}
	own, _ := dir.Load() // without a certificate, calls to the other servers simply fail
	return own
}

// peers are the gossip addresses of other agents.
func (s *Stopped) peers() []string {
	all := append(s.a.rememberedPeers(), s.a.joinAddrs()...)
	slices.Sort(all)
	return slices.DeleteFunc(slices.Compact(all), func(addr string) bool { return addr == s.a.ends.Serf.Advertise })
}

// Close releases the data directory.
func (s *Stopped) Close() error { return s.a.release() }

// Leave takes the agent out of Raft and gossip.
func (s *Stopped) Leave(ctx context.Context) error {
	if s.Fault != nil {
		return s.Fault
	}
	return errors.Join(s.Vacate(ctx), s.leaveGossip(ctx))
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
		a.name, _ = os.Hostname() // the name is only for display
	}
	pool, err := gossip.New(gossip.Config{ID: a.id, Bind: a.ends.Serf.Bind, Advertise: a.ends.Serf.Advertise,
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
