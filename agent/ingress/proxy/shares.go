package proxy

import (
	"log/slog"
	"net/http"
	"runtime"
	"sync"
	"sync/atomic"
)

// The proxy's limits per GiB of machine memory. With all limits reached, it uses about half of that memory.
const (
	connsPerGiB    = 6000
	requestsPerGiB = 3000
	// The header budget is small because headers with short names take up to 16 times their size once they are parsed.
	headerBytesPerGiB = 4 << 20
	// filesPerGiB allows one file descriptor for each connection, one for each request, and some to spare.
	filesPerGiB = 10_000
)

const (
	// requestBytes is the approximate memory use of an ordinary request in flight. A larger request counts as several against the limits.
	requestBytes = 64 << 10
	// headerLineBytes is the memory of a header besides its text, in the request and its copies.
	headerLineBytes = 256
	// uploadBufferBytes is how much unread request body data an HTTP/2 connection buffers.
	uploadBufferBytes = 1 << 20
	// With these factors (see shares), one client can get half of all request slots, and one namespace four fifths.
	clientGreed    = 1
	namespaceGreed = 4
	// crowd is the goroutine count from which requests stay counted until their response is delivered; see awaitDelivery.
	crowd = 2000
)

// Fit derives the limits on connections and requests from the memory and the number of open files that are available to the
// process. It must be called before Serve.
func (p *Proxy) Fit(memory, files uint64) {
	size := min(float64(memory)/(1<<30), float64(files)/filesPerGiB)
	p.conns.limit = int(size * connsPerGiB)
	p.conns.peerLimit = p.conns.limit / 2
	p.headers.limit = int(size * headerBytesPerGiB)
	p.headers.peerLimit = p.headers.limit / 2
	p.byClient.limit = int64(size * requestsPerGiB)
	p.byNamespace.limit = p.byClient.limit
}

// shares divides request slots among parties, which are clients or namespaces. A party gets more only while it holds fewer than
// greed times the free slots. So each leaves some for others, and a lone party can still use a large part.
type shares[Party comparable] struct {
	limit, greed int64
	used         atomic.Int64

	mu      sync.Mutex
	byParty map[Party]int64
}

// claim records the slots that a request has taken from shares. The zero value holds none.
type claim[Party comparable] struct {
	places int64
	party  Party
	booked bool
}

func (s *shares[Party]) take(party Party, places int64) (claim[Party], bool) {
	used := s.used.Add(places)
	if used <= s.limit/32 { // the usual case needs no lock
		return claim[Party]{places: places}, true
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if used > s.limit || s.byParty[party] >= s.greed*(s.limit-used+1) {
		s.used.Add(-places)
		return claim[Party]{}, false
	}
	if s.byParty == nil {
		s.byParty = map[Party]int64{}
	}
	s.byParty[party] += places
	return claim[Party]{places, party, true}, true
}

func (s *shares[Party]) release(c claim[Party]) {
	s.used.Add(-c.places)
	if !c.booked {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.byParty[c.party] -= c.places
	if s.byParty[c.party] == 0 {
		delete(s.byParty, c.party)
	}
}

// takeClientShare counts the request against its client's limit of concurrent requests.
func (x *exchange) takeClientShare() (taken bool) {
	r := x.request
	size := x.headerBytes + len(r.RequestURI) + len(r.Host) + len(r.Trailer)*headerLineBytes
	x.upload = r.ProtoMajor == 2 && (r.ContentLength < 0 || r.ContentLength > requestBytes)
	if x.upload && x.conn.uploads.Add(1) == 1 {
		size += uploadBufferBytes
	}
	x.ofClient, taken = x.proxy.byClient.take(customer(x.client), int64(size+requestBytes*3/2)/requestBytes)
	if !taken {
		return x.refuseCrowded("client", x.client.String())
	}
	x.fromConn = x.conn.releaseHeaders()
	return true
}

// takeNamespaceShare counts the request against the concurrency limit of its route's namespace.
func (x *exchange) takeNamespaceShare() (taken bool) {
	namespace := x.route.entry.Namespace
	if x.ofNamespace.places > 0 {
		return true
	}
	x.ofNamespace, taken = x.proxy.byNamespace.take(namespace, x.ofClient.places)
	return taken || x.refuseCrowded("namespace", namespace)
}

func (x *exchange) refuseCrowded(kind, name string) bool {
	x.proxy.lines.Log(x.proxy.log, slog.LevelWarn, "requests of a "+kind, "a "+kind+" has too many requests in flight, so further ones are refused",
		kind, name, "limit_of_all", x.proxy.byClient.limit)
	if x.request.ProtoMajor == 1 {
		x.Header().Set("Connection", "close")
	} else if x.ofClient.places == 0 { // abort, because a response would hold memory until the client reads it
		x.status = http.StatusServiceUnavailable
		panic(http.ErrAbortHandler)
	}
	x.Header().Set("Retry-After", "5")
	return x.refuse(http.StatusServiceUnavailable, "Too many requests are in flight. Try again later.")
}

// awaitDelivery flushes an HTTP/2 response, so that the request counts against the limits until the client has received it.
// Otherwise net/http sends the last part after the handler has returned, and a client that does not read could pile up
// uncounted streams.
func (x *exchange) awaitDelivery() {
	if x.request.ProtoMajor == 1 || x.ofClient.places <= 1 && runtime.NumGoroutine() < crowd {
		return
	}
	if x.sent > 0 || x.Header()["Grpc-Status"] == nil { // do not flush a gRPC error, which must be sent as a single frame
		_ = http.NewResponseController(x.ResponseWriter).Flush() // it fails if the client has left
	}
}

func (x *exchange) releaseShares() {
	if x.upload {
		x.conn.uploads.Add(-1)
	}
	x.proxy.byClient.release(x.ofClient)
	x.proxy.byNamespace.release(x.ofNamespace)
	x.conn.useful.Store(true)
	if x.fromConn > 0 && x.request.ProtoMajor == 1 { // net/http still holds the headers, so charge them to the connection again
		x.conn.addHeaders(x.fromConn)
	}
	x.conn.requests.Add(-1)
}
