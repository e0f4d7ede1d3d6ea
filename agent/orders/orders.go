// Package orders passes on what root asks of a server through the local socket: upgrades and reboots of the cluster's machines,
// and the report of a stolen one. No token is enough for these, so they have no route in the HTTP API.
package orders

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/admin"
	"github.com/steppe-project/steppe/agent/consensus"
	"github.com/steppe-project/steppe/agent/gossip"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/apps/replicas"
	"github.com/steppe-project/steppe/agent/server/nodes/reboot"
	"github.com/steppe-project/steppe/agent/server/operations"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/agent/server/security/auth"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/feature"
	"github.com/steppe-project/steppe/model/join"
	"github.com/steppe-project/steppe/model/rotation"
)

// filePartBytes is small enough not to delay a node's heartbeats, which share its connection.
const filePartBytes = 256 << 10

// Relay is a server's part in orders. It is nil on a client, which refuses them.
type Relay struct {
	ID, Name string
	Store    *state.Store
	Host     *consensus.Host
	RPC      *rpc.Server
	Pool     *rpc.Pool
	Gossip   *gossip.Pool
	Guard    *auth.Guard
}

// Routes adds the orders to root's socket.
func (o *Relay) Routes(mux *http.ServeMux) {
	for route, do := range map[string]func(*http.Request) (any, error){
		"GET " + admin.MachinesPath:    o.listMachines,
		"PUT " + admin.MachinePath:     o.passOrder,
		"PUT " + admin.MachineFilePath: o.passFile,
		"PUT " + admin.LowerPath:       o.lowerLevel,
		"PUT " + admin.RebootPath:      o.passReboot,
	} {
		mux.HandleFunc(route, admin.Handler(func(r *http.Request) (any, error) {
			if o == nil {
				return nil, model.Errorf(model.CodeConflict, "this machine is a client: run the command on a server")
			}
			return do(r)
		}))
	}
	mux.HandleFunc("PUT "+rotation.TheftPath, admin.Handler(o.reportTheft))
}

// Reboots returns the operation that reboots machines in turn.
func (o *Relay) Reboots(driver *operations.Driver, floats func(nodeID string) bool) *reboot.Handlers {
	return reboot.New(reboot.Config{
		Store: o.Store, Driver: driver, Now: o.Host.Now, Voters: o.voters, Order: o.sendOrder, Floats: floats,
		Machines: o.inRebootOrder, Writer: proposal.Writer{Store: o.Store, Proposer: o.Host},
		CheckSwitch: func(ctx context.Context, namespace, name string) error {
			return replicas.CheckLoss(auth.AsRoot(ctx), o.RPC.Caller(), namespace, name, "-force")
		},
		Drain: func(ctx context.Context, r *msg.NodeDrainRequest) error {
			_, err := msg.NodeDrain.Call(auth.AsRoot(ctx), o.RPC.Caller(), r)
			return err
		},
	})
}

// CaughtUp reports whether this server soon has all that the leader has now. Autopilot's opinion may be from before a restart.
func (o *Relay) CaughtUp(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	lead := o.Host.Leadership()
	if lead.Self {
		_, err := o.Host.ReadIndex(ctx)
		return err == nil
	}
	leader, err := msg.RaftStats.Call(ctx, o.Pool.At(lead.Addr), new(msg.Empty))
	for err == nil && o.Host.Stats().AppliedIndex < leader.AppliedIndex {
		wake.Sleep(ctx, 10*time.Millisecond)
		err = ctx.Err()
	}
	return err == nil
}

func (o *Relay) voters() []msg.RebootMachine {
	servers, _ := o.Host.Servers() // a leader knows them
	return seq.Map(seq.Select(servers, func(s consensus.Server) bool { return s.Voter }), func(s consensus.Server) msg.RebootMachine {
		m, _ := o.Gossip.Member(s.ID)
		return msg.RebootMachine{ID: s.ID, Name: cmp.Or(m.Meta.Name, s.ID)}
	})
}

func (o *Relay) listMachines(r *http.Request) (any, error) {
	if !o.CaughtUp(r.Context()) {
		return nil, model.Errorf(model.CodeUnavailable, "this server is not in step with a leader: see steppe server list")
	}
	return o.machines(), nil
}

func (o *Relay) inRebootOrder() []msg.RebootMachine {
	all := o.machines()
	all = append(seq.Select(all, func(m admin.Machine) bool { return !m.Leader }), seq.Select(all, func(m admin.Machine) bool { return m.Leader })...)
	return seq.Map(all, func(m admin.Machine) msg.RebootMachine { return msg.RebootMachine{ID: m.ID, Name: m.Name} })
}

func (o *Relay) machines() (out []admin.Machine) {
	snap := o.Store.Snapshot()
	servers, _ := o.Host.Servers()
	for _, s := range servers {
		m, _ := o.Gossip.Member(s.ID)
		out = append(out, admin.Machine{
			ID: s.ID, Name: cmp.Or(m.Meta.Name, s.ID), Server: true, Voter: s.Voter, Leader: s.ID == o.Host.Leadership().ID,
			Node: m.Meta.Client, Self: s.ID == o.ID,
		})
	}
	for n := range snap.Nodes(state.Range{}) {
		if joined := snap.Joined(n.ID); joined != nil && joined.Revoked { // a restored snapshot lists it until it is collected
			continue
		}
		if !slices.ContainsFunc(servers, func(s consensus.Server) bool { return s.ID == n.ID }) {
			if m, _ := o.Gossip.Member(n.ID); m.Status != gossip.StatusLeft || m.Meta.Server || n.Status != model.NodeStatusDown {
				out = append(out, admin.Machine{ID: n.ID, Name: n.Name, Node: true})
			}
		}
	}
	return out
}

func (o *Relay) callerOf(id string) rpc.Caller {
	if id == o.ID {
		return o.RPC.Caller()
	}
	if m, _ := o.Gossip.Member(id); m.Meta.RPCAddr != "" {
		return o.Pool.At(m.Meta.RPCAddr)
	}
	return o.RPC.Node(id)
}

func (o *Relay) passOrder(r *http.Request) (any, error) {
	order := new(msg.UpkeepRequest)
	if err := json.NewDecoder(r.Body).Decode(order); err != nil {
		return nil, err
	}
	return o.sendOrder(r.Context(), order)
}

func (o *Relay) passReboot(r *http.Request) (any, error) {
	request := new(msg.RebootRequest)
	if err := json.NewDecoder(r.Body).Decode(request); err != nil {
		return nil, err
	}
	who, err := o.Guard.Source.Resolve(r.Context(), request.Token)
	if err != nil {
		return nil, err
	}
	if !who.Management {
		return nil, rpc.Denied(who, "a management token")
	}
	request.Token, request.Author = "", who.Name
	out, err := msg.NodeReboot.Call(r.Context(), o.RPC.Caller(), request)
	if request.SetsWindow {
		o.Guard.Record(r.Context(), who, "Node.RebootWindow", &msg.NameRequest{Name: fmt.Sprint(request.Window)}, err)
	}
	return out, err
}

func (o *Relay) lowerLevel(r *http.Request) (any, error) {
	request := new(msg.FeatureLowerRequest)
	if err := json.NewDecoder(r.Body).Decode(request); err != nil {
		return nil, err
	}
	if o.CaughtUp(r.Context()) && o.Store.Snapshot().FeatureLevel() < feature.Newest {
		return new(msg.FeatureLowerResponse), nil // the leader may have gone back already, and not know the call
	}
	out, err := msg.AgentLower.Call(r.Context(), o.RPC.Caller(), request)
	if !request.DryRun {
		root, _ := o.Guard.Resolve(auth.AsRoot(r.Context()), "") // never fails for root
		o.Guard.Record(r.Context(), root, msg.FeatureLower.Name, request, err)
	}
	return out, err
}

func (o *Relay) sendOrder(ctx context.Context, order *msg.UpkeepRequest) (*msg.UpkeepStatus, error) {
	out, err := msg.AgentUpkeep.Call(ctx, o.callerOf(order.AgentID), order)
	if order.Op != "" {
		root, _ := o.Guard.Resolve(auth.AsRoot(ctx), "") // never fails for root
		o.Guard.Record(ctx, root, msg.AgentUpkeep.Name+" "+order.Op, &join.Agent{ID: order.AgentID, Name: order.Digest}, err)
	}
	return out, err
}

func (o *Relay) passFile(r *http.Request) (any, error) {
	q := r.URL.Query()
	part := msg.UpkeepRequest{AgentID: q.Get("agent"), Op: msg.UpkeepWrite, Digest: q.Get("digest"), Package: q.Get("package") == "true"}
	buf := make([]byte, filePartBytes)
	for {
		n, _ := io.ReadFull(r.Body, buf) // a file that ends early fails its check
		if n == 0 {
			return part.Offset, nil
		}
		part.Data = buf[:n]
		if _, err := msg.AgentUpkeep.Call(r.Context(), o.callerOf(part.AgentID), &part); err != nil {
			_, _ = io.Copy(io.Discard, r.Body) // or the command would see a broken pipe, and not the reason
			return nil, err
		}
		part.Offset += int64(n)
	}
}

// reportTheft needs root, because the thief of a server has every token.
func (o *Relay) reportTheft(r *http.Request) (any, error) {
	var t rotation.Theft
	if err := json.NewDecoder(r.Body).Decode(&t); err != nil {
		return nil, err
	}
	if o == nil || t.Machine == o.Name || len(t.Machine) >= 8 && strings.HasPrefix(o.ID, t.Machine) {
		return nil, model.Errorf(model.CodeConflict, "nothing was changed: run this on a server, and on another machine than the stolen one")
	}
	ctx := context.WithoutCancel(r.Context())
	status, err := msg.RotationTheft.Call(ctx, o.RPC.Caller(), &t)
	if t.Machine != "" {
		root, _ := o.Guard.Resolve(auth.AsRoot(ctx), "") // root needs no lookup
		o.Guard.Record(ctx, root, msg.RotationTheft.Name, &rotation.Theft{Machine: t.Machine}, err)
	}
	return status, err
}
