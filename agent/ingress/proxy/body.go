package proxy

import (
	"errors"
	"io"
	"net/http"
	"sync"
	"time"
)

var errBodyTooLarge = errors.New("the body is larger than the route's limit")

// requestBody is a client's body on its way to an instance. http.Transport reads it from a goroutine of its own,
// possibly after the handler has returned.
type requestBody struct {
	source io.Reader
	// limit is 0 for none. It is set before the first Read.
	limit int64
	// control sets the read deadlines. It is nil for an HTTP/2 body of unknown length, which gets no deadline because a gRPC
	// stream may be idle for a long time.
	control  *http.ResponseController
	http1    bool
	patience time.Duration

	mu       sync.Mutex
	received int64
	begun    bool
	err      error // the error that ended the body; io.EOF if it is complete
	// clock is the timeout for the instance's response. It is paused while the proxy waits for data from the client.
	clock   *time.Timer
	timeout time.Duration
}

func newRequestBody(w http.ResponseWriter, r *http.Request, patience time.Duration) *requestBody {
	b := &requestBody{source: r.Body, patience: patience, http1: r.ProtoMajor == 1}
	if b.http1 || r.ContentLength > 0 {
		b.control = http.NewResponseController(w)
	}
	if b.http1 {
		b.extendDeadline() // set a deadline now: net/http drains the body even of a rejected request
	}
	return b
}

func (b *requestBody) extendDeadline() {
	if b.control != nil {
		_ = b.control.SetReadDeadline(time.Now().Add(b.patience)) // if the connection is closed, Read says so
	}
}

func (b *requestBody) Read(data []byte) (int, error) {
	if err := b.beforeRead(); err != nil {
		return 0, err
	}
	n, err := b.source.Read(data)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.received += int64(n)
	if b.limit > 0 && b.received > b.limit {
		n, err = 0, errBodyTooLarge
	}
	if b.err == nil && b.control != nil && !b.http1 { // in HTTP/2, a deadline that expires between reads cannot be extended
		_ = b.control.SetReadDeadline(time.Time{})
	}
	if b.err == nil {
		b.err = err
	}
	if b.clock != nil {
		b.clock.Reset(b.timeout)
	}
	return n, err
}

func (b *requestBody) beforeRead() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.err != nil {
		return b.err
	}
	b.begun = true
	b.extendDeadline()
	if b.clock != nil {
		b.clock.Stop()
	}
	return nil
}

// Close does nothing, so that the body can be retried on another instance. The HTTP server closes it.
func (b *requestBody) Close() error { return nil }

// setClock sets the timer that each read restarts, or removes it if the argument is nil.
func (b *requestBody) setClock(clock *time.Timer, timeout time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.clock = clock
	b.timeout = timeout
}

func (b *requestBody) touched() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.begun
}

func (b *requestBody) complete() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.err == io.EOF
}

func (b *requestBody) failure() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.err == io.EOF {
		return nil
	}
	return b.err
}

// end refuses further reads, and returns how many bytes were read.
func (b *requestBody) end() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.err = http.ErrBodyReadAfterClose
	return b.received
}
