package proxy

import (
	"io"
	"log"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/steppe-project/steppe/internal/ratelog"
	"github.com/steppe-project/steppe/model/routing"
)

// Proxy answers requests by a routing table. It is safe for concurrent use.
type Proxy struct {
	log    *slog.Logger
	lines  ratelog.Lines
	errors *log.Logger // for net/http
	access slog.Handler

	// clientPatience is how long a client may take for its headers, and bodyPatience for the next part of a body.
	clientPatience, bodyPatience time.Duration

	table atomic.Pointer[table]
	// httpsPort is the number of the open HTTPS port, or 0 if there is none.
	httpsPort atomic.Int32
	vacating  atomic.Pointer[vacating]
	unrouted  meter
	limiter   limiter
	passwords *passwords
	splitting sync.Mutex // guards the counters that split traffic between routes by weight
	ports     sync.WaitGroup

	// conns counts the clients' connections, and headers the bytes of their unfinished handshakes and headers.
	conns, headers connPool
	// headersInMemory counts the header bytes in memory, including those of evicted connections that have not ended yet.
	headersInMemory atomic.Int64
	// These count the requests in flight.
	byClient    shares[netip.Addr]
	byNamespace shares[string]

	// held counts the requests that wait for an instance, by namespace.
	held           shares[string]
	maxHeldByRoute int64
	wanted         chan routing.Group

	mu        sync.Mutex // serializes updates, and guards the fields below
	meters    shared[Labels, *meter]
	endpoints shared[target, *endpoint]
	accounts  shared[*routing.Users, accounts]
	readers   map[source]map[*routing.Entry]bool
	// leaving are the instances that have left a route and may still have requests.
	leaving []*member
}

// New returns a proxy without routes. It writes a line of JSON to access for each request, if the table says so.
func New(logger *slog.Logger, access io.Writer) *Proxy {
	p := &Proxy{
		log: logger, access: slog.NewJSONHandler(access, &slog.HandlerOptions{ReplaceAttr: withoutLevel}),
		clientPatience: 10 * time.Second, bodyPatience: time.Minute, passwords: newPasswords(),
		conns: connPool{name: "connections"}, headers: connPool{name: "bytes of unfinished headers"},
		byClient: shares[netip.Addr]{greed: clientGreed}, byNamespace: shares[string]{greed: namespaceGreed},
		held: shares[string]{limit: maxHeld, greed: namespaceGreed}, maxHeldByRoute: maxHeldByRoute, wanted: make(chan routing.Group, wantedBuffer),
		meters: shared[Labels, *meter]{}, endpoints: shared[target, *endpoint]{}, accounts: shared[*routing.Users, accounts]{},
		readers: map[source]map[*routing.Entry]bool{},
	}
	p.Fit(1<<30, filesPerGiB)
	p.errors = log.New(libraryLog{p}, "", 0)
	p.table.Store(&table{
		Table: &routing.Table{}, matcher: routing.NewMatcher(nil), routes: map[*routing.Entry]*route{}, byKey: map[string]*route{},
		certificates: map[string]*certificate{}, replaced: make(chan struct{}),
	})
	return p
}

func withoutLevel(_ []string, a slog.Attr) slog.Attr {
	if a.Key == slog.LevelKey || a.Key == slog.MessageKey {
		return slog.Attr{}
	}
	return a
}

// libraryLog rate-limits the log messages of net/http, because any client can trigger them.
type libraryLog struct{ *Proxy }

func (l libraryLog) Write(line []byte) (int, error) {
	const kind = len("http: TLS handshake")
	text := strings.TrimSpace(string(line))
	l.lines.Log(l.log, slog.LevelInfo, text[:min(kind, len(text))], text)
	return len(line), nil
}

// Update replaces the table, which must not be changed afterwards. It builds only the routes that the changes concern.
func (p *Proxy) Update(t *routing.Table, changes *routing.Changes) {
	p.mu.Lock()
	defer p.mu.Unlock()
	old := p.table.Load()
	if changes == nil {
		hosts := slices.AppendSeq(slices.Collect(maps.Keys(old.KeyPairs)), maps.Keys(t.KeyPairs))
		changes = &routing.Changes{Added: t.Entries, Removed: old.Entries, Hosts: hosts}
	}
	next, stale := p.compile(old, t, changes)
	p.table.Store(next)
	close(old.replaced)
	// Empty the old routes only after publishing the new table, so that a request that finds its route empty can retry with the new table.
	for _, r := range stale {
		if next.byKey[r.key] == nil {
			p.leaving = slices.Concat(p.leaving, r.instances.set(nil), r.authServers.set(nil))
		}
		p.release(r)
	}
	p.forgetDrained()
}

func (p *Proxy) forgetDrained() {
	p.leaving = slices.DeleteFunc(p.leaving, func(m *member) bool { return m.inFlight.Load() == 0 || !m.left.Load() })
}

// Draining returns the IDs of the instances that are no longer routed to but still have requests in flight. Upgraded connections do not count.
func (p *Proxy) Draining() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.forgetDrained()
	var ids []string
	for _, m := range p.leaving {
		if m.id != "" {
			ids = append(ids, m.id)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// Metrics returns the counts of the routes that have had a request.
func (p *Proxy) Metrics() []Metrics {
	p.mu.Lock()
	defer p.mu.Unlock()
	list := []Metrics{p.unrouted.read()}
	for _, m := range p.meters {
		list = append(list, m.value.read())
	}
	return slices.DeleteFunc(list, func(m Metrics) bool { return m.InFlight == 0 && m.Requests == Metrics{}.Requests })
}

// Wait returns when every port has been closed and has finished its requests and websockets.
func (p *Proxy) Wait() {
	p.ports.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, e := range p.endpoints {
		e.value.close()
	}
}
