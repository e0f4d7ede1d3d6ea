package proxy

import (
	"container/list"
	"crypto/tls"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pires/go-proxyproto"
)

const (
	// freeHeaderBytes is how many bytes of TLS handshake and headers a connection may send before they count against the memory limit.
	freeHeaderBytes = 4 << 10
	sheddingPause   = 10 * time.Millisecond
)

// customer returns the address under which a client's limits are counted. IPv6 clients are grouped by /64.
func customer(address netip.Addr) netip.Addr {
	if address.Is6() {
		return netip.PrefixFrom(address, 64).Masked().Addr()
	}
	return address
}

// clientConn is an accepted connection, below TLS and the PROXY protocol.
type clientConn struct {
	socket
	proxy *Proxy
	// peer is the client address whose connection limit this connection counts against. It is the zero value for a trusted
	// proxy, which is exempt.
	peer netip.Addr
	// proxied reads the PROXY protocol from this connection. It is nil unless the peer is a trusted proxy.
	proxied *proxyproto.Conn

	// requests counts the requests in flight. uploads counts those whose body may fill the HTTP/2 receive buffer.
	requests, uploads atomic.Int32
	// headerBytes is the size of the headers buffered for this connection that are not charged to a request in flight. It is at
	// most about maxHeaderBytes.
	headerBytes atomic.Int64
	// fresh is set until the first request. useful is set by each request, and spares the connection from eviction once.
	fresh, useful atomic.Bool
	// active is set from the first byte of a request until the last response is sent.
	active atomic.Bool
	// done is set once net/http has let go of the connection.
	closed, done atomic.Bool
}

// clientOf returns the clientConn underneath one of the HTTP server's connections.
func clientOf(conn net.Conn) *clientConn {
	if secure, ok := conn.(*tls.Conn); ok {
		conn = secure.NetConn()
	}
	if proxied, ok := conn.(*proxyproto.Conn); ok {
		conn = proxied.Raw()
	}
	return conn.(*clientConn)
}

func (c *clientConn) Read(data []byte) (int, error) {
	n, err := c.socket.Read(data)
	if n == 0 || c.requests.Load() > 0 || c.headerBytes.Load() >= maxHeaderBytes {
		return n, err
	}
	if !c.addHeaders(int64(n)) {
		return n, err
	}
	// Wait until evicted connections have freed their memory. They hold it until their goroutine runs, which can take long on a busy machine.
	for c.proxy.headersInMemory.Load() > int64(c.proxy.headers.limit)*5/4 && !c.closed.Load() {
		time.Sleep(sheddingPause)
	}
	return n, err
}

// counted returns how many of a connection's header bytes count against the memory limit.
func counted(bytes int64) int64 {
	if bytes <= freeHeaderBytes {
		return 0
	}
	return bytes
}

// addHeaders adds to the connection's header bytes, and reports whether they are enough to count against the memory limit.
func (c *clientConn) addHeaders(bytes int64) bool {
	sum := c.headerBytes.Add(bytes)
	if counted(sum) == 0 {
		return false
	}
	c.proxy.headersInMemory.Add(sum - counted(sum-bytes))
	c.enter(&c.proxy.headers, int(sum))
	if c.done.Load() {
		c.releaseHeaders()
	}
	return true
}

// releaseHeaders removes the connection's header bytes from the memory accounting, and returns the amount released.
func (c *clientConn) releaseHeaders() int64 {
	bytes := counted(c.headerBytes.Swap(0))
	if bytes > 0 {
		c.proxy.headers.remove(c) // before lowering the total, because remove may block
		c.proxy.headersInMemory.Add(-bytes)
	}
	return bytes
}

// enter adds c to a pool, and closes the connections that are evicted to make room. It returns false if c itself was evicted.
func (c *clientConn) enter(p *connPool, amount int) bool {
	for _, shed := range p.set(c, amount) {
		shed.Close()
		c.proxy.lines.Log(c.proxy.log, slog.LevelWarn, p.name, "there are too many "+p.name+", so connections without a request are closed",
			"client", shed.RemoteAddr(), "limit", p.limit, "limit_of_an_address", p.peerLimit)
	}
	return !c.closed.Load()
}

func (c *clientConn) Close() error {
	if !c.closed.Swap(true) {
		c.proxy.conns.remove(c)
		c.proxy.headers.remove(c)
	}
	return c.socket.Close()
}

// connPool limits the connections' use of a resource, in total and per peer. It makes room by evicting the oldest connections
// that have no request in flight.
type connPool struct {
	name             string
	limit, peerLimit int

	mu     sync.Mutex
	all    connQueue
	byPeer map[netip.Addr]*connQueue
	places map[*clientConn]*place
}

// connQueue lists connections in eviction order.
type connQueue struct {
	list.List
	sum int
}

type place struct {
	amount        int
	inAll, inPeer *list.Element
}

// set updates a connection's usage, and returns the connections to evict, which may include that connection.
func (p *connPool) set(c *clientConn, amount int) (shed []*clientConn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if c.closed.Load() {
		return nil
	}
	at, own := p.placeOf(c), p.byPeer[c.peer]
	p.all.sum += amount - at.amount
	own.sum += amount - at.amount
	at.amount = amount
	for {
		full := &p.all
		if c.peer.IsValid() && own.sum > p.peerLimit {
			full = own
		} else if p.all.sum <= p.limit {
			return shed
		}
		victim := full.victim(c)
		p.drop(victim)
		shed = append(shed, victim)
	}
}

func (p *connPool) placeOf(c *clientConn) *place {
	if p.places == nil {
		p.places = map[*clientConn]*place{}
		p.byPeer = map[netip.Addr]*connQueue{}
	}
	if p.byPeer[c.peer] == nil {
		p.byPeer[c.peer] = &connQueue{}
	}
	if p.places[c] == nil {
		p.places[c] = &place{inAll: p.all.PushBack(c), inPeer: p.byPeer[c.peer].PushBack(c)}
	}
	return p.places[c]
}

// victim picks the connection to evict. It uses the second-chance algorithm, so that requests need not reorder the queue. It
// returns the new connection if all others are busy.
func (q *connQueue) victim(newcomer *clientConn) *clientConn {
	for range 2 * q.Len() {
		c := q.Front().Value.(*clientConn)
		if c != newcomer && c.requests.Load() == 0 && !c.useful.Swap(false) {
			return c
		}
		q.MoveToBack(q.Front())
	}
	return newcomer
}

func (p *connPool) list() []*clientConn {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Collect(maps.Keys(p.places))
}

func (p *connPool) remove(c *clientConn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.drop(c)
}

func (p *connPool) drop(c *clientConn) {
	at, own := p.places[c], p.byPeer[c.peer]
	if at == nil {
		return
	}
	delete(p.places, c)
	p.all.Remove(at.inAll)
	p.all.sum -= at.amount
	own.Remove(at.inPeer)
	own.sum -= at.amount
	if own.Len() == 0 {
		delete(p.byPeer, c.peer)
	}
}
