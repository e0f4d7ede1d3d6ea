package repair

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/consensus"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
)

// Seat describes the Raft membership of a stopped server.
type Seat struct {
	ID, Addr string
	Pool     *rpc.Pool
	// Others are the RPC addresses at which other servers may be reachable.
	Others  []string
	Servers []consensus.Server // the Raft configuration; nil if the log cannot be read
	HasLog  bool
	Fault   error // why the stopped agent cannot connect to the cluster; nil if it can
}

// DepartPatience bounds the call that removes this server from the Raft configuration.
const DepartPatience = 5 * time.Second

// electionPause is the interval between polls of a server that knows no leader yet.
const electionPause = 100 * time.Millisecond

// awaitLeader waits until the given server reports a leader other than this agent, and then returns that server. The wait is
// needed because this agent may have been the leader until it was killed a moment ago. It returns nil if the server does not
// answer.
func (s *Seat) awaitLeader(ctx context.Context, server rpc.Caller) rpc.Caller {
	for {
		leader, err := msg.StatusLeader.Call(ctx, server, &msg.StatusRequest{})
		if err == nil && leader.Value != "" && leader.Value != s.Addr {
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
func (s *Seat) led(ctx context.Context) rpc.Caller {
	ctx, cancel := context.WithTimeout(ctx, DepartPatience)
	defer cancel()
	found := make(chan rpc.Caller, len(s.Others))
	for _, addr := range s.Others {
		go func() { found <- s.awaitLeader(ctx, s.Pool.At(addr)) }() // ends with ctx
	}
	for range s.Others {
		if server := <-found; server != nil {
			return server
		}
	}
	return nil
}

// Needed returns the reason why the cluster may still depend on this server's data, or "" if the data can be deleted
// safely.
func (s *Seat) Needed(ctx context.Context) string {
	switch {
	case !s.HasLog:
		return ""
	case s.Fault != nil:
		return "this server's data may be the cluster's last, and the other servers cannot be asked: " + s.Fault.Error()
	case s.led(ctx) != nil:
		return ""
	case s.Servers == nil:
		return "this server's data may be the cluster's last: its log is damaged, and no other server knows a leader"
	}
	return Needed(s.ID, s.Servers, func(o consensus.Server) bool { return o.Voter && rpc.Answers(ctx, s.Pool.At(o.Addr)) })
}

// Vacate takes the agent out of the Raft configuration, if it is in it.
func (s *Seat) Vacate(ctx context.Context) error {
	if !s.HasLog || len(s.Others) == 0 {
		return nil
	}
	server := s.led(ctx)
	if server == nil {
		return errors.New("no other server knows a leader")
	}
	ctx, cancel := context.WithTimeout(ctx, DepartPatience)
	defer cancel()
	_, err := msg.RaftRemovePeer.Call(ctx, server, &msg.RaftPeerRequest{ID: s.ID, Leaving: true})
	if model.CodeOf(err) == model.CodeNotFound {
		return nil
	}
	return err
}

// Needed returns the reason why the cluster depends on the server with this ID, or "" if it can be removed safely.
func Needed(id string, servers []consensus.Server, answers func(consensus.Server) bool) string {
	var votes, heir bool
	var voters int
	var silent []string
	for _, s := range servers {
		switch {
		case s.ID == id:
			votes = s.Voter
		case !s.Voter:
			heir = heir || answers(s)
		default:
			voters++
			if !answers(s) {
				silent = append(silent, s.Addr)
			}
		}
	}
	switch {
	case !votes || voters == 0 && heir:
		return ""
	case voters == 0:
		return "this is the cluster's last server: all jobs, variables and tokens would be lost"
	case 2*len(silent) >= voters:
		return fmt.Sprintf("the other servers would have no majority: %s of them must answer first", strings.Join(silent, ", "))
	}
	return ""
}
