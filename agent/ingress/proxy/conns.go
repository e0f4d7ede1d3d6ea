package proxy

import (
	"container/list"
	"crypto/tls"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pires/go-proxyproto"
)

const (
	// freeHeaderBytes is what a connection may send of a TLS handshake and of headers before that counts.
	freeHeaderBytes = 4 << 10
	sheddingPause   = 10 * time.Millisecond
)

// customer returns the address by which a client is limited. One customer has a whole /64.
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
	// peer is invalid for a trusted proxy, which has no limit of its own.
	peer netip.Addr

	// requests counts those in flight, and uploads those of them for which HTTP/2 may fill its buffer.
	requests, uploads atomic.Int32
	// headerBytes is the size of the headers that no request in flight accounts for, up to about maxHeaderBytes.
	headerBytes atomic.Int64
	// fresh is set until the first request. useful is set by each request, and cleared when it saves the connection.
	fresh, useful atomic.Bool
	// done is set once net/http has let go of the connection.
	closed, done atomic.Bool
}

// clientOf unwraps a connection of the server.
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
	// A connection that was shed has its memory until its goroutine has run, which on a busy machine can take long.
	for c.proxy.headersInMemory.Load() > int64(c.proxy.headers.limit)*5/4 && !c.closed.Load() {
		time.Sleep(sheddingPause)
	}
	return n, err
}

// counted returns how much of a connection's headers counts.
func counted(bytes int64) int64 {
	if bytes <= freeHeaderBytes {
		return 0
	}
	return bytes
}

// addHeaders reports whether the connection's headers are large enough to count.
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

// releaseHeaders returns how much has counted.
func (c *clientConn) releaseHeaders() int64 {
	bytes := counted(c.headerBytes.Swap(0))
	if bytes > 0 {
		c.proxy.headers.remove(c) // first, because it may wait
		c.proxy.headersInMemory.Add(-bytes)
	}
	return bytes
}

// enter takes room in a pool, and closes the connections that have to leave for it. It reports whether c stays.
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

// connPool bounds what connections have of something, in total and by peer. It makes room by shedding the oldest
// connections that are without a request.
type connPool struct {
	name             string
	limit, peerLimit int

	mu     sync.Mutex
	all    connQueue
	byPeer map[netip.Addr]*connQueue
	places map[*clientConn]*place
}

// connQueue lists connections, the next to be shed first.
type connQueue struct {
	list.List
	sum int
}

type place struct {
	amount        int
	inAll, inPeer *list.Element
}

// set changes a connection's amount, and returns the connections that no longer fit. It may be one of them.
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

// victim gives a second chance to the connections that have had a request, so that requests need not touch the queue.
// It returns the newcomer if all others are busy.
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
