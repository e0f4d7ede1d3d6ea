package gossip

import (
	"cmp"
	"log/slog"
	"net"
	"strconv"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/steppe-project/steppe/model"
)

const (
	// reclaimTime is how long a member must be dead before its ID may reappear at another address.
	reclaimTime = 10 * time.Millisecond
	// leaveTimeout is the timeout for broadcasting that this agent leaves or has changed.
	leaveTimeout = 3 * time.Second
	// tcpTimeout bounds one exchange of full states, wanTCPTimeout one between
	// regions.
	tcpTimeout    = 5 * time.Second
	wanTCPTimeout = 10 * time.Second
	// handoffQueue limits the messages that are received but not yet handled. It is sized for a burst of changes
	// in a fleet of ten thousand.
	handoffQueue = 8192
	// failedMemory and leftMemory are how long failed members, and members that have left, are remembered. At most maxGone of
	// them are kept; the oldest are dropped first.
	failedMemory = 72 * time.Hour
	leftMemory   = time.Hour
	maxGone      = 10_000
	// retryMin and retryMax bound the backoff between join attempts while this agent is alone. retryMax is shorter
	// than a node's lease, so that after an outage of all servers, nodes find them again before they are declared
	// lost.
	retryMin    = time.Second
	retryMax    = 2 * time.Second
	wanRetryMax = 15 * time.Second
	// rejoinAtOnce is how many failed members are tried per round.
	rejoinAtOnce = 3
)

// Timing holds gossip's intervals. The zero value means the defaults. Among n members
// a failure is known after about
//
//	2*Probe + Suspicion*max(1, log10 n)*Probe + Gossip*log4 n
//
// The terms of the sum are the time until a probe fails, the time that the member has to refute the suspicion, and the time for
// gossip to spread the failure. website/docs/node-loss.md has the resulting times.
//
// The values in brackets are the defaults for a WAN pool, which tolerate lossy links and round trips of a second. They detect
// failures more slowly. That does no harm, because a failed request to another region is retried at the next server without
// waiting for gossip.
type Timing struct {
	// Probe is how often a member is probed, ProbeTimeout how long a direct
	// answer may take before others are asked to probe, too. Defaults 400 ms and
	// 200 ms [2 s, 1 s].
	Probe        time.Duration
	ProbeTimeout time.Duration
	// A suspected member has Suspicion*log10(members)*Probe to refute the suspicion if others confirm it, and
	// SuspicionMax times as long if nobody does. With a Suspicion of 2, no confirmation is sought. A false report
	// from gossip alone takes no node down, because its lease must have expired too. Defaults 2 and 3 [4 and 2].
	Suspicion    int
	SuspicionMax int
	// Gossip is the interval at which updates are sent to other members. Default 100 ms [300 ms].
	Gossip time.Duration
	// PushPull is how often full states are exchanged with a random member.
	// Default 20 s [30 s].
	PushPull time.Duration
	// Rejoin is how often failed members are tried again. Default 10 s.
	Rejoin time.Duration
}

// The defaults.
var (
	lanTiming = Timing{
		Probe: 400 * time.Millisecond, ProbeTimeout: 200 * time.Millisecond, Suspicion: 2, SuspicionMax: 3,
		Gossip: 100 * time.Millisecond, PushPull: 20 * time.Second, Rejoin: 10 * time.Second,
	}
	wanTiming = Timing{
		Probe: 2 * time.Second, ProbeTimeout: time.Second, Suspicion: 4, SuspicionMax: 2,
		Gossip: 300 * time.Millisecond, PushPull: 30 * time.Second, Rejoin: 10 * time.Second,
	}
)

// or returns t with its zero fields taken from d.
func (t Timing) or(d Timing) Timing {
	return Timing{
		Probe: cmp.Or(t.Probe, d.Probe), ProbeTimeout: cmp.Or(t.ProbeTimeout, d.ProbeTimeout),
		Suspicion: cmp.Or(t.Suspicion, d.Suspicion), SuspicionMax: cmp.Or(t.SuspicionMax, d.SuspicionMax),
		Gossip: cmp.Or(t.Gossip, d.Gossip), PushPull: cmp.Or(t.PushPull, d.PushPull), Rejoin: cmp.Or(t.Rejoin, d.Rejoin),
	}
}

// Config configures a Pool.
type Config struct {
	// ID is this agent's id; unique in the pool.
	ID string
	// WAN selects the pool of the servers of all regions, instead of the pool of all agents in one region.
	WAN bool
	// LAN is set only for a WAN pool, and is the same server's pool for its own region. The WAN pool also answers on the LAN
	// pool's port. If the LAN pool tries to join an address in another region, the WAN pool joins it instead.
	LAN *Pool
	// SharePort makes a WAN pool use only the port of the LAN pool. Bind and Advertise must then be that pool's
	// addresses.
	SharePort bool
	// Bind is host:port, for both UDP and TCP; port 0 chooses one.
	Bind string
	// Advertise is host:port as the others reach it; empty means Bind's.
	Advertise string
	// Meta is the metadata that this agent gossips to all members.
	Meta Meta
	// Keys are the cluster's encryption keys, 32 bytes each. The first encrypts, and all can decrypt. Without
	// keys, gossip is plaintext.
	Keys [][]byte
	// Seal signs and verifies the metadata of servers. It is nil in a cluster without its own certificate authority.
	Seal *Seal
	// RetryJoin are addresses (host:port, names allowed) that are tried until one answers, and again whenever this
	// agent is alone or knows no server. A WAN pool tries each until it answers, because they may belong to
	// different regions.
	RetryJoin []string
	// Remembered are peer addresses from the agent's last run, which are tried like RetryJoin. If one now belongs to another
	// region, this agent does not federate with it, because the address may simply have been reused.
	Remembered []string
	// Retired lists the former ids of clusters that an operator has recovered after a loss of quorum. Servers that still use
	// such an id are rejected.
	Retired []string
	// OnRecovery, if set, is called when this agent learns that the cluster was recovered under a new ID after a loss of
	// quorum. It gets all former IDs, and the gossip address of the server that reported the recovery. It must not call the
	// pool.
	OnRecovery func(retired []string, addr string)
	// Timing may be left zero.
	Timing Timing
	// Transport replaces the network, for tests.
	Transport memberlist.Transport
	// Logger receives the pool's log messages.
	Logger *slog.Logger
}

// memberlistConfig converts c to memberlist's configuration.
func (c *Config) memberlistConfig(p *Pool) (*memberlist.Config, error) {
	host, port, err := splitAddr("bind", c.Bind)
	if err != nil {
		return nil, err
	}
	m := memberlist.DefaultLANConfig()
	m.Name = c.ID
	m.BindAddr = host
	m.BindPort = port
	m.AdvertisePort = port
	if c.Advertise != "" {
		if m.AdvertiseAddr, m.AdvertisePort, err = splitAddr("advertise", c.Advertise); err != nil {
			return nil, err
		}
	}
	// The label makes memberlist drop traffic from other pools before processing it.
	m.Label = c.label()
	if len(m.Label) > memberlist.LabelMaxSize {
		return nil, model.Errorf(model.CodeInvalid, "region name %q is too long", c.Meta.Region)
	}
	m.TCPTimeout = tcpTimeout
	if c.WAN {
		m.TCPTimeout = wanTCPTimeout
	}
	m.ProbeInterval, m.ProbeTimeout = c.Timing.Probe, c.Timing.ProbeTimeout
	m.SuspicionMult, m.SuspicionMaxTimeoutMult = c.Timing.Suspicion, c.Timing.SuspicionMax
	m.GossipInterval, m.PushPullInterval = c.Timing.Gossip, c.Timing.PushPull
	m.DeadNodeReclaimTime = reclaimTime
	m.HandoffQueueDepth = handoffQueue
	// Messages are small and encrypted; compressing them costs more than it saves.
	m.EnableCompression = false
	m.MsgpackUseNewTimeFormat = true
	m.Delegate = p
	m.Events = p
	m.Conflict = p
	m.Alive = p
	m.Merge = p
	if len(c.Keys) > 0 {
		if m.Keyring, err = memberlist.NewKeyring(c.Keys[1:], c.Keys[0]); err != nil {
			return nil, model.Errorf(model.CodeInvalid, "encrypt key: %w", err)
		}
	}
	m.Logger = newLogger(c.Logger)
	switch {
	case c.Transport != nil:
		m.Transport = c.Transport
	case c.SharePort:
		p.transport = newTransport(p, c.LAN.transport.NodeAwareTransport)
		m.Transport = p.transport
	default:
		t, bound, err := bind(p, host, port, m.Logger)
		if err != nil {
			return nil, explainBind(c, err)
		}
		p.transport = t
		m.Transport = t
		m.BindPort = bound
		m.AdvertisePort = cmp.Or(m.AdvertisePort, bound)
	}
	m.DNSConfigPath = ""
	return m, nil
}

// Labels identify pools. wanLabel has no dot, so it cannot collide with a region's label.
const (
	regionLabel = "steppe." // followed by the region's name
	wanLabel    = "steppe-wan"
)

func (c *Config) label() string {
	if c.WAN {
		return wanLabel
	}
	return regionLabel + c.Meta.Region
}

func splitAddr(what, addr string) (string, int, error) {
	host, portText, err := net.SplitHostPort(addr)
	if err != nil {
		return "", 0, model.Errorf(model.CodeInvalid, "gossip %s address %q: %w", what, addr, err)
	}
	if net.ParseIP(host) == nil {
		return "", 0, model.Errorf(model.CodeInvalid, "gossip %s address %q: %q is not an IP address", what, addr, host)
	}
	port, err := strconv.ParseUint(portText, 10, 16)
	if err != nil {
		return "", 0, model.Errorf(model.CodeInvalid, "gossip %s address %q: port %q is not a number up to 65535", what, addr, portText)
	}
	return host, int(port), nil
}
