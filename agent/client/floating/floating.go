// Package floating holds the cluster's floating address on a node, when the leader says so.
//
// A lease alone would take the site down with the servers. So the network has the last word:
//
//   - A node takes the address only if no machine answers for it by ARP, or only a node whose ingress is dead.
//   - A holder that hears no leader keeps the address while it hears its neighbours. It gives it up if it hears nobody, or if a
//     node that a leader has chosen searches for it.
//   - The address outlives the agent, as the proxy does. The next agent finds it by its label.
//   - With a command, the cloud decides where packets go, and ARP plays no part.
package floating

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/ipnet"
	"github.com/steppe-project/steppe/internal/program"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
)

const (
	tick        = 100 * time.Millisecond
	reportEvery = 250 * time.Millisecond
	callTimeout = 500 * time.Millisecond
	// An order counts for fresh. Without a newer one the holder asks its neighbours, and gives up after hearing nobody for cutOff.
	// That is before the leader's patience and the next node's search have passed.
	fresh  = 700 * time.Millisecond
	cutOff = 1400 * time.Millisecond
	// yieldAfter is how long a holder tries to reach the leader before it yields to a chosen node. A new agent has startTime.
	yieldAfter = 3 * time.Second
	startTime  = 10 * time.Second
	// announceEvery repeats the announcement, for neighbours that have missed it.
	announceEvery  = time.Second
	commandTimeout = 30 * time.Second
	// restAfterFailure gives other nodes their turn.
	restAfterFailure = 15 * time.Second
)

// Config is what a Holder needs.
type Config struct {
	Node msg.NodeProof
	// Command is the path of the user's program that moves a cloud's address here, or "".
	Command string
	// Unfit says why the ingress would not answer at a floating address, or returns "".
	Unfit func() string
	// Ports are the ingress's. Vacate has it take no new connections at an address for a moment, and returns how many are left.
	Ports   []int
	Vacate  func(context.Context, netip.Addr) int
	Servers func() []rpc.Caller
	Logger  *slog.Logger
}

// Holder reports to the leader, and follows its orders.
type Holder struct {
	cfg     Config
	changed chan struct{}
	gateway gateway

	mu     sync.Mutex
	wanted netip.Addr
}

// New makes a Holder.
func New(cfg Config) *Holder { return &Holder{cfg: cfg, changed: make(chan struct{}, 1)} }

// Want sets the cluster's floating address, which may be "".
func (h *Holder) Want(address string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.wanted, _ = netip.ParseAddr(address)
	if h.wanted.IsValid() {
		wake.Signal(h.changed)
	}
}

// Address returns what Want has set.
func (h *Holder) Address() netip.Addr {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.wanted
}

// Check answers msg.ClientFloatCheck.
func (h *Holder) Check(ctx context.Context, r *msg.NameRequest) (*msg.Empty, error) {
	address, _ := netip.ParseAddr(r.Name)
	if why := h.cfg.Unfit(); why != "" || !address.Is4() {
		return nil, model.Errorf(model.CodeInvalid, "%s", cmp.Or(why, "the address is not of IPv4"))
	}
	if slices.ContainsFunc(addresses(), func(a netlink.Addr) bool { return a.IP.String() == r.Name && a.Label != label(h.cfg.Node.NodeID) }) {
		return nil, model.Errorf(model.CodeConflict, "%s is in use by a node", address)
	}
	if h.cfg.Command != "" {
		return &msg.Empty{}, nil
	}
	l, err := openLAN(address)
	if err != nil {
		return nil, model.Errorf(model.CodeInvalid, "%w", err)
	}
	defer l.close()
	return &msg.Empty{}, l.search(ctx, [6]byte{})
}

// label tells a node's address from that of another agent on the machine.
func label(nodeID string) string { return fmt.Sprintf("%s%.8s", ipnet.FloatingLabel, nodeID) }

// held returns the floating addresses that the kernel has for a node.
func held(nodeID string) []netlink.Addr {
	return seq.Select(addresses(), func(a netlink.Addr) bool { return a.Label == label(nodeID) })
}

func addresses() []netlink.Addr {
	all, err := netlink.AddrList(nil, netlink.FAMILY_V4)
	for errors.Is(err, netlink.ErrDumpInterrupted) {
		all, err = netlink.AddrList(nil, netlink.FAMILY_V4)
	}
	return all
}

// Remove takes a node's floating address off the machine.
func Remove(nodeID string) (err error) {
	for _, a := range held(nodeID) {
		err = errors.Join(err, netlink.AddrDel(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: a.LinkIndex}}, &a))
	}
	return err
}

// Run works until ctx ends. It sleeps while the cluster has no floating address.
func (h *Holder) Run(ctx context.Context) error {
	for ctx.Err() == nil {
		p := &post{Config: h.cfg, address: h.Address(), began: time.Now()}
		for _, a := range held(h.cfg.Node.NodeID) {
			p.address = netip.AddrFrom4([4]byte(a.IP.To4()))
			p.holds = true
			p.order.Take = true
		}
		if p.address.Is4() {
			p.run(ctx, h.Address)
			continue
		}
		select {
		case <-h.changed:
		case <-ctx.Done():
		}
	}
	return nil
}

// post is a node's work for one address. Reports have a goroutine of their own, so that they go on during a search or a
// command, and so that a server that hangs delays no release.
type post struct {
	Config
	address          netip.Addr
	began, announced time.Time
	lan              *lan // open only while the node has the address or wants it

	mu        sync.Mutex
	holds     bool
	problem   string
	restUntil time.Time
	order     msg.FloatOrder
	orderedAt time.Time
	// assigned is set while no other node can have run its command since this one began to.
	assigned bool
	// squatter is as in msg.FloatReport, and has not served since refusedAt.
	squatter  string
	refusedAt time.Time
}

// run returns when the node neither holds the address nor should compete for it.
func (p *post) run(ctx context.Context, wanted func() netip.Addr) {
	ctx, cancel := context.WithCancel(ctx)
	var reporting sync.WaitGroup
	defer reporting.Wait()
	defer cancel()
	reporting.Go(func() { p.report(ctx) })
	for wake.Sleep(ctx, tick) && (p.holds || wanted() == p.address) {
		p.step(ctx)
	}
	p.lan.close()
}

// report tries the servers in turn, because the node's session notices a dead one too late.
func (p *post) report(ctx context.Context) {
	turn := 0
	for pause := time.Duration(0); wake.Sleep(ctx, pause); {
		r := &msg.FloatReport{NodeProof: p.Node, Address: p.address.String(), Command: p.Command != "", Unable: p.Unfit()}
		if _, err := findLAN(p.address); err != nil && !r.Command {
			r.Unable = err.Error()
		}
		p.mu.Lock()
		r.Holds, r.Problem, r.Squatter = p.holds, p.problem, p.squatter
		if time.Now().Before(p.restUntil) {
			r.Unable = p.problem
		}
		p.mu.Unlock()
		pause = tick
		servers := p.Servers()
		if len(servers) == 0 {
			continue
		}
		limited, cancel := context.WithTimeout(ctx, callTimeout)
		order, err := msg.IngressFloat.Call(limited, servers[turn%len(servers)], r)
		cancel()
		if err != nil {
			turn++
			continue
		}
		p.mu.Lock()
		p.assigned = p.assigned && order.Take && time.Since(p.orderedAt) < cutOff
		p.order, p.orderedAt = *order, time.Now()
		p.mu.Unlock()
		pause = reportEvery + order.Pause
	}
}

func (p *post) step(ctx context.Context) {
	p.mu.Lock()
	p.holds = p.holds && len(held(p.Node.NodeID)) > 0 // a network manager may remove addresses that it does not know
	order, silent := p.order, time.Since(p.orderedAt)
	order.Take = order.Take && time.Now().After(p.restUntil)
	assign := p.Command != "" && order.Take && silent < fresh && !(p.holds && p.assigned)
	p.assigned = p.assigned || assign
	p.mu.Unlock()
	switch {
	case order.Gently && p.holds && !p.vacate(ctx):
	case order.Release || !order.Take && !p.holds:
		p.release("the leader says so")
		p.mu.Lock()
		p.squatter, p.refusedAt = "", time.Time{}
		p.mu.Unlock()
		p.lan.close()
		p.lan = nil
	case assign:
		p.record(p.runCommand(ctx))
	case p.Command == "":
		p.stepOnLAN(ctx, silent)
	}
}

func (p *post) runCommand(ctx context.Context) error {
	if _, err := program.Output(ctx, commandTimeout, p.Command, p.address.String()); err != nil {
		return err
	}
	link, err := netlink.LinkByName("lo")
	if err != nil {
		return err
	}
	return p.add(link)
}

// stepOnLAN is the step of a node that holds the address, or whose last order, of the age silent, was to take it.
func (p *post) stepOnLAN(ctx context.Context, silent time.Duration) {
	if p.lan == nil {
		var err error
		if p.lan, err = openLAN(p.address); err != nil {
			p.record(err)
			return
		}
	}
	p.lan.read()
	alone := min(silent, time.Since(p.lan.heard))
	if alone > fresh {
		p.lan.askNeighbours()
	}
	switch {
	case alone > cutOff:
		p.release("the node is cut off from its network")
	case silent > yieldAfter && time.Since(p.began) > startTime && time.Since(p.lan.claimed) < yieldAfter:
		p.release("a leader that this node cannot reach has chosen another")
	case !p.holds:
		p.take(ctx, silent < fresh)
	}
	// A squatter answers requests too, and an announcement overrides that.
	if p.holds && (time.Since(p.announced) > announceEvery || p.lan.contested && p.lan.sought.After(p.announced)) {
		p.announced = time.Now()
		p.lan.ask(p.lan.address, p.lan.address, [6]byte{})
	}
}

// take adds the address unless a machine has it. Without a fresh order, the node is its last holder, back on the network.
func (p *post) take(ctx context.Context, ordered bool) {
	var mark [6]byte
	if ordered {
		mark = chosen
	}
	began := time.Now()
	err := p.lan.search(ctx, mark)
	p.lan.contested = err != nil && ordered && p.maySeize(ctx)
	if err != nil && !p.lan.contested {
		p.record(err)
		return
	}
	if p.lastOrder().Take && p.lan.claimed.Before(began) {
		p.announced = time.Time{}
		p.record(p.add(p.lan.link))
	}
}

// add gives the address no network, so that it never becomes the source of the machine's own connections.
func (p *post) add(link netlink.Link) error {
	return netlink.AddrReplace(link, &netlink.Addr{IPNet: ipnet.From(p.address, 32), Label: label(p.Node.NodeID)})
}

// record notes the result of an attempt to take the address.
func (p *post) record(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err == nil {
		p.Logger.Info("this node holds the floating address", "address", p.address)
		p.holds = true
		p.problem, p.squatter, p.refusedAt = "", "", time.Time{}
		return
	}
	if p.problem != err.Error() {
		p.Logger.Warn("cannot take the floating address", "address", p.address, "error", err)
	}
	p.problem = err.Error()
	if model.CodeOf(err) != model.CodeConflict { // which any other node would meet too
		p.restUntil = time.Now().Add(restAfterFailure)
		p.lan.close()
		p.lan = nil
	}
}

func (p *post) release(why string) {
	if !p.holds {
		return
	}
	err := Remove(p.Node.NodeID)
	if err == nil {
		p.Logger.Info("gave up the floating address", "address", p.address, "reason", why)
	} else {
		p.Logger.Warn("cannot give up the floating address", "address", p.address, "error", err)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.holds = err != nil
}
