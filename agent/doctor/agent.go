//go:build linux

package doctor

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/steppe-project/steppe/agent/admin"
	"github.com/steppe-project/steppe/agent/client"
	"github.com/steppe-project/steppe/agent/config"
	"github.com/steppe-project/steppe/agent/gossip"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/api"
)

const (
	// dialPatience is the timeout for connecting to another agent. peerPatience is the timeout for all checks of that agent together.
	dialPatience = 2500 * time.Millisecond
	peerPatience = 12 * time.Second
	pingTries    = 3
	// maxChecked limits the agents that one run checks, and peersAtOnce those that it checks concurrently.
	maxChecked  = 128
	peersAtOnce = 32
	// A clock offset above clockWarning is a warning, and one above clockFailure fails the check.
	clockWarning = time.Second
	clockFailure = 10 * time.Second
)

// Names of the checks that test the connections between agents.
const (
	checkRPC      = "rpc"
	checkGossip   = "gossip"
	checkServices = "services"
	checkClocks   = "clocks"
)

// Agent checks a running agent, and its connections to the others.
type Agent struct {
	Config   *config.Config
	ID, Name string
	Gossip   *gossip.Pool
	Pool     *rpc.Pool
	Servers  rpc.Caller
	Now      func() time.Time
	// Trouble returns the reason why the agent is not working, or "" if it is.
	Trouble  func() string
	Client   *client.Client // nil unless the agent is a client
	AllocDir string
}

// Check runs the checks of steppe doctor. options carry the caller's token to other nodes.
func (a *Agent) Check(ctx context.Context, options msg.WriteOptions) []api.Finding {
	var findings []api.Finding
	if a.Client != nil {
		findings = Machine{AllocDir: a.AllocDir, Network: a.Client.TryNetwork, LendNetwork: a.Client.LendNetwork}.Check(ctx)
	}
	findings = append(findings, setup(a.Config, a.Config.DataDir, a.Client != nil && a.Client.Proxied())...)
	peers := slices.DeleteFunc(gossip.WithoutReplaced(a.Gossip.Members()), func(m gossip.Member) bool { return m.ID == a.ID || m.Status == gossip.StatusLeft })
	what := "is the only agent of its region"
	if len(peers) > 0 {
		what = fmt.Sprintf("is one of %d agents", len(peers)+1)
	}
	if len(peers) > maxChecked {
		slices.SortStableFunc(peers, gossip.ServersFirst)
		peers, what = peers[:maxChecked], fmt.Sprintf("%s, of which %d are checked", what, maxChecked)
	}
	if a.Client == nil {
		what += "; it runs no tasks, so its machine was not checked"
	}
	own := Found("agent", api.FindingOK, "%s %s", a.Name, what)
	if trouble := a.Trouble(); trouble != "" {
		own = Found("agent", api.FindingFailed, "%s", trouble)
	}
	findings = append(findings, own)
	for _, m := range peers {
		if m.Meta.Superseded && m.Status == gossip.StatusAlive {
			findings = append(findings, Found("servers", api.FindingFailed, "%s: %s", m.Meta.Name, admin.SupersededText))
		}
	}
	findings = append(findings, a.checkVolumes(ctx, options.AuthToken)...)
	findings = append(findings, a.checkNamespaces(ctx, options.AuthToken)...)
	if len(peers) == 0 {
		return findings
	}
	findings = append(findings, a.checkPeers(ctx, options, peers)...)
	if a.Client != nil {
		findings = append(findings, tryTunnels(ctx, a.Servers, a.ID, options.AuthToken)...)
	}
	return append(findings, a.checkLosses(ctx, options.AuthToken)...)
}

// checkPeers checks the connections to other agents. For each kind of check it returns one finding per problem, or a single
// passing finding if there is no problem.
func (a *Agent) checkPeers(ctx context.Context, options msg.WriteOptions, peers []gossip.Member) []api.Finding {
	request := msg.ProbeRequest{WriteOptions: options, From: a.ID}
	faults := make([][]msg.ProbeFault, len(peers)+1)
	if a.Client != nil {
		ports, done, err := a.Client.OpenPorts(ctx)
		if err == nil {
			defer done()
		}
		request.Ports = ports
		faults[len(peers)] = untried(a.Name, err)
	}
	hidden := acrossNAT(ctx, a.Servers, a.ID, options.AuthToken)
	var all errgroup.Group
	all.SetLimit(peersAtOnce)
	for i, m := range peers {
		all.Go(func() error {
			faults[i] = a.checkPeer(ctx, m, request)
			if hidden[m.ID] {
				faults[i] = slices.DeleteFunc(faults[i], func(f msg.ProbeFault) bool { return f.Check == checkGossip || f.Check == checkServices })
			}
			return nil
		})
	}
	_ = all.Wait() // faults are collected, not returned as errors
	var findings []api.Finding
	for _, check := range [][2]string{
		{checkRPC, "the servers' rpc ports answer"}, {checkGossip, "the gossip ports answer over TCP and UDP"},
		{checkServices, "the ports that carry the traffic of services answer over TCP"}, {checkClocks, "the clocks agree within " + clockWarning.String()},
	} {
		before := len(findings)
		for _, f := range slices.Concat(faults...) {
			if f.Check != check[0] {
				continue
			}
			result := api.FindingFailed
			if f.Minor {
				result = api.FindingWarning
			}
			findings = append(findings, Found(f.Check, result, "%s", f.Message))
		}
		if len(findings) == before {
			if len(hidden) > 0 && (check[0] == checkGossip || check[0] == checkServices) {
				check[1] += ", except across a NAT, where only the tunnel is needed"
			}
			findings = append(findings, Found(check[0], api.FindingOK, "%s", check[1]))
		}
	}
	return findings
}

func untried(name string, err error) []msg.ProbeFault {
	if err == nil {
		return nil
	}
	return []msg.ProbeFault{{Check: checkServices, Minor: true, Message: fmt.Sprintf("not tried with %s: %v", name, err)}}
}

// checkPeer checks that this agent can reach another agent. If the other agent is a client node, it also checks the reverse direction.
func (a *Agent) checkPeer(ctx context.Context, m gossip.Member, request msg.ProbeRequest) []msg.ProbeFault {
	ctx, cancel := context.WithTimeout(ctx, peerPatience)
	defer cancel()
	var there []msg.ProbeFault
	var wg sync.WaitGroup
	wg.Go(func() { there = a.tryPorts(ctx, m, agentPorts(m)) })
	var faults []msg.ProbeFault
	var clock clockReading
	var err error
	if m.Meta.Client {
		request.NodeID = m.ID
		faults, err = a.exchangeProbes(ctx, m, &request, &clock)
		faults = append(faults, untried(m.Meta.Name, err)...)
	}
	if m.Meta.Server && clock.sent.IsZero() {
		err = clock.read(func() (*msg.ProbeReport, error) {
			return msg.AgentClock.Call(ctx, a.Pool.At(m.Meta.RPCAddr), &msg.ProbeRequest{})
		})
	}
	wg.Wait()
	return slices.Concat(there, faults, clock.faults(m.Meta.Name, a.Name, err))
}

// exchangeProbes tests connectivity both ways: a node connects to this agent's ports, and this agent connects to the ports that
// the node opens.
func (a *Agent) exchangeProbes(ctx context.Context, m gossip.Member, request *msg.ProbeRequest, clock *clockReading) ([]msg.ProbeFault, error) {
	st, err := msg.ClientProbe.Open(ctx, a.Servers)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	err = clock.read(func() (*msg.ProbeReport, error) {
		_ = st.Send(request) // if this fails, Recv returns the error
		return st.Recv()
	})
	if err != nil {
		return nil, err
	}
	report, err := st.Recv()
	if err != nil {
		return nil, err
	}
	return append(report.Faults, a.tryPorts(ctx, m, taskPorts(report.Ports))...), nil
}

// Probe answers msg.ClientProbe.
func (a *Agent) Probe(ctx context.Context, st *rpc.Stream[msg.ProbeReport, msg.ProbeRequest]) error {
	ctx, cancel := context.WithTimeout(ctx, peerPatience)
	defer cancel()
	request, err := st.Recv()
	if err != nil {
		return err
	}
	if err := st.Send(&msg.ProbeReport{Time: time.Now().UnixNano()}); err != nil {
		return err
	}
	ports, done, err := a.Client.OpenPorts(ctx)
	if err == nil {
		defer done()
	}
	report := &msg.ProbeReport{Ports: ports, Faults: untried(a.Name, err)}
	const mostPorts = 3
	if from, known := a.Gossip.Member(request.From); known && len(request.Ports) <= mostPorts {
		report.Faults = append(report.Faults, a.tryPorts(ctx, from, append(agentPorts(from), taskPorts(request.Ports)...))...)
	}
	if err := st.Send(report); err != nil {
		return err
	}
	<-ctx.Done() // keep the ports open until the caller has tested them and hung up
	return nil
}

// TellTime answers msg.AgentClock.
func (a *Agent) TellTime(context.Context, *msg.ProbeRequest) (*msg.ProbeReport, error) {
	return &msg.ProbeReport{Time: a.Now().UnixNano()}, nil
}

// peerPort is a port of another agent.
type peerPort struct {
	check, protocol, addr string
	// open lists the ports that a firewall must allow. effect describes what fails if it does not.
	open, effect string
	minor        bool
}

// remedy returns advice on which firewall ports to open when this port is unreachable. The arguments from and to are the names
// of the connecting agent and of the port's owner.
func (p peerPort) remedy(from, to string) string {
	switch {
	case p.protocol == "udp": // the reply goes to the same UDP port, so either firewall may be the cause
		return fmt.Sprintf("open %s/udp to the other nodes; one of the firewalls of %s, %s and the provider drops it", p.open, to, from)
	case p.check == checkServices:
		return fmt.Sprintf("open %s/tcp and %[1]s/udp to the other nodes, in the firewall of %s and in the provider's", p.open, to)
	}
	return fmt.Sprintf("open %s/tcp to the other nodes, in the firewall of %s and in the provider's", p.open, to)
}

func agentPorts(m gossip.Member) []peerPort {
	at := func(check, protocol, addr string) peerPort {
		return peerPort{check: check, protocol: protocol, addr: addr, open: addr[strings.LastIndex(addr, ":")+1:]}
	}
	ports := []peerPort{at(checkGossip, "tcp", m.Addr), at(checkGossip, "udp", m.Addr)}
	if m.Meta.Server {
		ports = append(ports, at(checkRPC, "tcp", m.Meta.RPCAddr))
	}
	return ports
}

func taskPorts(opened []msg.ProbePort) []peerPort {
	var ports []peerPort
	for _, p := range opened {
		port := peerPort{check: checkServices, protocol: "tcp", addr: p.Addr, open: p.Range, effect: ", so services in containers fail"}
		if !p.Published {
			port.effect, port.minor = ", so services on the machine's own network fail", true
		}
		ports = append(ports, port)
	}
	return ports
}

// tryPorts tests another agent's ports concurrently.
func (a *Agent) tryPorts(ctx context.Context, m gossip.Member, ports []peerPort) []msg.ProbeFault {
	errs := make([]error, len(ports))
	var wg sync.WaitGroup
	for i, p := range ports {
		wg.Go(func() { errs[i] = a.tryPort(ctx, m, p) })
	}
	wg.Wait()
	var faults []msg.ProbeFault
	for i, p := range ports {
		if errs[i] == nil {
			continue
		}
		remedy := p.remedy(a.Name, m.Meta.Name)
		if m.Status == gossip.StatusFailed {
			remedy = "start its agent, or " + remedy
		}
		faults = append(faults, msg.ProbeFault{
			Check: p.check, Minor: p.minor,
			Message: fmt.Sprintf("%s does not reach %s at %s/%s (%v)%s: %s", a.Name, m.Meta.Name, p.addr, p.protocol, errs[i], p.effect, remedy),
		})
	}
	return faults
}

var errSilent = errors.New("no answer")

func (a *Agent) tryPort(ctx context.Context, m gossip.Member, p peerPort) error {
	if p.protocol == "udp" {
		for range pingTries {
			if a.Gossip.Ping(m) == nil {
				return nil
			}
		}
		return errSilent
	}
	conn, err := (&net.Dialer{Timeout: dialPatience}).DialContext(ctx, "tcp", p.addr)
	if err == nil && p.check == checkGossip {
		return errors.Join(a.Gossip.WriteLabel(conn), conn.Close())
	}
	if err == nil {
		return conn.Close()
	}
	if failure := new(net.OpError); errors.As(err, &failure) && !failure.Timeout() {
		return failure.Err
	}
	return errSilent
}

// clockReading is another agent's clock reading, taken between the local times sent and received.
type clockReading struct{ sent, theirs, received time.Time }

func (c *clockReading) read(ask func() (*msg.ProbeReport, error)) error {
	sent := time.Now()
	report, err := ask()
	if err == nil {
		*c = clockReading{sent, time.Unix(0, report.Time), time.Now()}
	}
	return err
}

// faults reports a clock offset that the round-trip time cannot explain. err is the reason if there is no reading.
func (c clockReading) faults(name, self string, err error) []msg.ProbeFault {
	if c.sent.IsZero() {
		return []msg.ProbeFault{{Check: checkClocks, Minor: true, Message: fmt.Sprintf("not compared with %s: %v", name, err)}}
	}
	off := c.theirs.Sub(c.received)
	side := "ahead of"
	if c.theirs.Before(c.sent) {
		off = c.sent.Sub(c.theirs)
		side = "behind"
	}
	if off <= clockWarning {
		return nil
	}
	return []msg.ProbeFault{{
		Check: checkClocks, Minor: off <= clockFailure,
		Message: fmt.Sprintf("the clock of %s is %s %s that of %s: run timedatectl set-ntp true on both, or install chrony",
			name, off.Round(100*time.Millisecond), side, self),
	}}
}
