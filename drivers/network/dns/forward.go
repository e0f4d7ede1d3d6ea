package dns

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/miekg/dns"
	"golang.org/x/sync/singleflight"
)

const (
	// forwardTimeout limits a forwarded query, and is less than the 5 s after which resolvers give up.
	forwardTimeout = 4 * time.Second
	// tryTimeout is the timeout for each forwarder except the last.
	tryTimeout = 1500 * time.Millisecond
	// retryAfter is how long a failed upstream server stays at the end of the list. It is also how long the result of a test
	// for forwarding loops stays valid.
	retryAfter = 30 * time.Second
	// probeWait is how long the first queries wait for the test of whether an upstream server forwards back to this one. It can
	// be short, because a test query that loops comes back quickly.
	probeWait = 100 * time.Millisecond
	// probeZone is the suffix of the test queries that detect forwarding loops. It is outside this server's zones, because a
	// local cache may legitimately forward those zones here.
	probeZone = ".steppe-loop-probe"

	// The limit on waiting queries is higher than that on upstream requests, because identical queries share one upstream request.
	maxWaiting   = 8192
	maxExchanges = 1024
	// One client may use at most 1/clientShare of each limit.
	clientShare = 4
)

// remote is an upstream name server. Forwarder.mu guards its fields.
type remote struct {
	addr   netip.AddrPort
	failed time.Time
	loops  bool
	// probe is the name in the last test query for a forwarding loop. It is cleared if that query comes back to this server.
	probe  string
	probed time.Time
	known  chan struct{} // closed when the first probe has finished or probeWait has passed
}

// Forwarder forwards queries to upstream name servers.
type Forwarder struct {
	// within runs a function in the network namespace that the servers are dialled from.
	within             func(func() error) error
	config             Config
	ctx                context.Context
	cancel             func()
	probes             sync.WaitGroup
	flights            singleflight.Group
	waiting, exchanges limit

	mu       sync.Mutex
	read     time.Time
	servers  []*remote
	searches []string
}

func newForwarder(c Config) *Forwarder {
	f := &Forwarder{config: c, within: func(dial func() error) error { return dial() }, waiting: limit{max: maxWaiting}, exchanges: limit{max: maxExchanges}}
	f.ctx, f.cancel = context.WithCancel(context.Background())
	return f
}

// NewForwarder returns a forwarder for one container's own name servers. It dials them through the function within, which runs
// code in the container's network namespace.
func NewForwarder(servers []netip.AddrPort, log *slog.Logger, within func(dial func() error) error) *Forwarder {
	f := newForwarder(Config{Log: log, Forwarders: func() ([]netip.AddrPort, []string) { return servers, nil }})
	f.within = within
	return f
}

// current returns the forwarders and search domains, at most a second old.
func (f *Forwarder) current() ([]*remote, []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if time.Since(f.read) < time.Second {
		return f.servers, f.searches
	}
	addrs, searches := f.config.Forwarders()
	var servers []*remote
	for _, addr := range addrs {
		if i := slices.IndexFunc(f.servers, func(s *remote) bool { return s.addr == addr }); i >= 0 {
			servers = append(servers, f.servers[i])
		} else {
			servers = append(servers, &remote{addr: addr})
		}
	}
	f.read = time.Now()
	f.servers = servers
	f.searches = searches
	return servers, searches
}

// ask forwards a query. The caller may modify the response.
func (f *Forwarder) ask(q *dns.Msg, from netip.Addr, network string) *dns.Msg {
	if !f.waiting.acquire(from) {
		return reply(q, dns.RcodeServerFailure)
	}
	defer f.waiting.release(from)
	// EDNS options such as cookies are hop-by-hop, so they are not forwarded.
	out := &dns.Msg{MsgHdr: q.MsgHdr, Question: q.Question}
	opt := q.IsEdns0()
	if opt != nil {
		out.SetEdns0(maxDatagram, opt.Do())
	}
	key := fmt.Sprint(network, q.Question[0], q.RecursionDesired, q.CheckingDisabled, q.AuthenticatedData, opt != nil, opt != nil && opt.Do())
	shared, _, _ := f.flights.Do(key, func() (any, error) {
		if !f.exchanges.acquire(from) {
			return reply(q, dns.RcodeServerFailure), nil
		}
		defer f.exchanges.release(from)
		return f.tryAll(out, network), nil
	})
	m := shared.(*dns.Msg).Copy()
	m.Id = q.Id
	return m
}

// ordered returns the upstream servers, with those that failed recently last.
func (f *Forwarder) ordered() []*remote {
	servers, _ := f.current()
	f.mu.Lock()
	defer f.mu.Unlock()
	var good, bad []*remote
	for _, s := range servers {
		if time.Since(s.failed) < retryAfter {
			bad = append(bad, s)
		} else {
			good = append(good, s)
		}
	}
	return append(good, bad...)
}

func (f *Forwarder) tryAll(q *dns.Msg, network string) *dns.Msg {
	end := time.Now().Add(forwardTimeout)
	answer := reply(q, dns.RcodeServerFailure)
	servers := f.ordered()
	for i, s := range servers {
		timeout := time.Until(end)
		if i < len(servers)-1 {
			timeout = min(timeout, tryTimeout)
		}
		if timeout <= 0 || f.loops(s) {
			continue
		}
		m, err := f.exchange(q, network, s.addr, timeout)
		if err != nil {
			f.fail(s, err)
			continue
		}
		answer = m
		if m.Rcode != dns.RcodeServerFailure && m.Rcode != dns.RcodeRefused {
			break
		}
	}
	return answer
}

func (f *Forwarder) fail(s *remote, err error) {
	f.mu.Lock()
	again := time.Since(s.failed) < retryAfter
	s.failed = time.Now()
	f.mu.Unlock()
	if !again && f.ctx.Err() == nil {
		f.config.Log.Warn("a DNS forwarder does not answer", "forwarder", s.addr.String(), "error", err)
	}
}

func (f *Forwarder) exchange(q *dns.Msg, network string, to netip.AddrPort, timeout time.Duration) (*dns.Msg, error) {
	ctx, cancel := context.WithTimeout(f.ctx, timeout)
	defer cancel()
	client := &dns.Client{Net: network, Timeout: timeout, UDPSize: maxDatagram}
	var conn *dns.Conn
	err := f.within(func() (err error) {
		conn, err = client.DialContext(ctx, to.String())
		return err
	})
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	defer context.AfterFunc(f.ctx, func() { conn.Close() })()
	q.Id = dns.Id()
	m, _, err := client.ExchangeWithConnContext(ctx, q, conn)
	return m, err
}

// loops reports whether an upstream server forwards queries back to this one. Probes are sent only on demand.
func (f *Forwarder) loops(s *remote) bool {
	f.mu.Lock()
	if time.Since(s.probed) > retryAfter {
		f.probe(s)
	}
	known := s.known
	f.mu.Unlock()
	<-known
	f.mu.Lock()
	defer f.mu.Unlock()
	return s.loops
}

// probe queries an upstream server for a random name, to detect a loop. The caller holds f.mu.
func (f *Forwarder) probe(s *remote) {
	s.probe, s.probed = strings.ToLower(rand.Text())+probeZone, time.Now()
	q := new(dns.Msg).SetQuestion(s.probe+".", dns.TypeA)
	known := make(chan struct{})
	if s.known == nil {
		s.known = known
	}
	done := sync.OnceFunc(func() { close(known) })
	f.probes.Go(func() {
		defer done()
		defer time.AfterFunc(probeWait, done).Stop()
		_, _ = f.exchange(q, "udp", s.addr, tryTimeout) // the response is irrelevant; only whether the query returns here
		f.mu.Lock()
		defer f.mu.Unlock()
		s.loops = s.probe == ""
	})
}

// returned reports whether name is one of this server's test queries for forwarding loops. If so, it marks the upstream server
// that the query was sent to as looping.
func (f *Forwarder) returned(name string) bool {
	if !strings.HasSuffix(name, probeZone) {
		return false
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, s := range f.servers {
		if s.probe != name {
			continue
		}
		if !s.loops {
			f.config.Log.Warn("a DNS forwarder loops back to this node and is skipped; client { dns_forwarders } names others", "forwarder", s.addr.String())
		}
		s.probe, s.loops = "", true
	}
	return true
}

// limit bounds the work in flight, in total and per client.
type limit struct {
	max int

	mu      sync.Mutex
	total   int
	clients map[netip.Addr]int
}

func (l *limit) acquire(asker netip.Addr) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.total >= l.max || l.clients[asker] >= l.max/clientShare {
		return false
	}
	if l.clients == nil {
		l.clients = map[netip.Addr]int{}
	}
	l.total++
	l.clients[asker]++
	return true
}

func (l *limit) release(asker netip.Addr) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.total--
	l.clients[asker]--
	if l.clients[asker] == 0 {
		delete(l.clients, asker)
	}
}
