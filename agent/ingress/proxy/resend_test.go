package proxy

import (
	"bufio"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/net/http2"

	"github.com/steppe-project/steppe/model"
)

func TestDroppedRequestDoesNotTryEveryIdleConnection(t *testing.T) {
	const idle = 6
	f := newFront(t)
	for method, want := range map[string]int32{"GET": 2, "POST": 1} {
		var seen atomic.Int32
		var arrived, clients sync.WaitGroup
		arrived.Add(idle)
		host := strings.ToLower(method)
		f.route(host, model.Route{}, f.instance("app", func(_ http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/crash" {
				seen.Add(1)
				panic(http.ErrAbortHandler)
			}
			arrived.Done()
			arrived.Wait()
		}))
		for range idle {
			clients.Go(func() { f.do(method, "http://"+host+"/", nil).want(200, "") })
		}
		clients.Wait()
		f.do(method, "http://"+host+"/crash", nil, "Idempotency-Key: 1").want(502, "closed the connection")
		if seen.Load() != want {
			t.Errorf("the instance got one %s %d times, want %d", method, seen.Load(), want)
		}
	}
}

func TestRequestThatHTTP2ResetsIsGivenUp(t *testing.T) {
	f := newFront(t)
	var seen atomic.Int32
	f.route("h", model.Route{Protocol: model.RouteH2C}, f.scripted("app", func(conn net.Conn, reader *bufio.Reader) {
		_, _ = reader.Discard(len(http2.ClientPreface))
		frames := http2.NewFramer(conn, reader)
		_ = frames.WriteSettings()
		for frame, err := frames.ReadFrame(); err == nil; frame, err = frames.ReadFrame() {
			if header := frame.Header(); header.Type == http2.FrameHeaders {
				seen.Add(1)
				_ = frames.WriteRSTStream(header.StreamID, http2.ErrCodeProtocol)
			}
		}
	}))
	f.get("http://h/").want(502, "closed the connection")
	if n := seen.Load(); n == 0 || n > maxHTTP2Sends {
		t.Errorf("the instance got the request %d times", n)
	}
}
