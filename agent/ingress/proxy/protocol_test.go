package proxy

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"net/textproto"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gorilla/websocket"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

func TestProtocolsOfInstances(t *testing.T) {
	f := newFront(t)
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, "secure ", r.Proto) }))
	s.EnableHTTP2 = true
	s.Config.ErrorLog = f.errors
	s.StartTLS()
	defer s.Close()
	f.route("h2c", model.Route{Protocol: model.RouteH2C}, f.echo("app"))
	f.route("tls", model.Route{Protocol: model.RouteHTTPS}, f.echo("speaks no TLS"), instanceAt("tls", s.Listener.Addr()))
	f.route("verified", model.Route{Protocol: model.RouteHTTPS, TLSServerName: "example.com"}, instanceAt("tls", s.Listener.Addr()))
	f.get("http://h2c/").want(200, "app", "Got-Line: GET h2c/ HTTP/2.0")
	f.wantShares(map[string]int{"secure HTTP/2.0": 2}, "http://tls/")
	f.get("http://verified/").want(502, "No connection")
}

func TestGRPC(t *testing.T) {
	f := newFront(t)
	server, states, l := grpc.NewServer(), health.NewServer(), must(net.Listen("tcp", "127.0.0.1:0"))
	healthpb.RegisterHealthServer(server, states)
	go server.Serve(l)
	defer server.Stop()
	f.route("*", model.Route{Protocol: model.RouteH2C}, f.dead("dead"), instanceAt("grpc", l.Addr()))
	for port, security := range map[*Port]credentials.TransportCredentials{
		f.plain: insecure.NewCredentials(), f.secure: credentials.NewTLS(&tls.Config{InsecureSkipVerify: true}),
	} {
		conn := must(grpc.NewClient("passthrough:///"+port.listener.Addr().String(), grpc.WithTransportCredentials(security), grpc.WithNoProxy()))
		defer conn.Close()
		client := healthpb.NewHealthClient(conn)
		must(client.Check(t.Context(), &healthpb.HealthCheckRequest{}))
		if _, err := client.Check(t.Context(), &healthpb.HealthCheckRequest{Service: "none"}); status.Code(err) != codes.NotFound {
			t.Errorf("got %v", err)
		}
		states.SetServingStatus("s", healthpb.HealthCheckResponse_SERVING)
		stream := must(client.Watch(t.Context(), &healthpb.HealthCheckRequest{Service: "s"}))
		must(stream.Recv())
		states.SetServingStatus("s", healthpb.HealthCheckResponse_NOT_SERVING)
		if got := must(stream.Recv()).Status; got != healthpb.HealthCheckResponse_NOT_SERVING {
			t.Errorf("got %v", got)
		}
	}
}

func TestWebsocketOutlivesItsRoute(t *testing.T) {
	f := newFront(t)
	f.route("*", model.Route{Protocol: model.RouteH2C, ResponseHeaders: map[string]string{"X-Set": "1"}},
		f.instance("ws", func(w http.ResponseWriter, r *http.Request) {
			conn := must(new(websocket.Upgrader).Upgrade(w, r, nil))
			defer conn.Close()
			for kind, data, err := conn.ReadMessage(); err == nil; kind, data, err = conn.ReadMessage() {
				_ = conn.WriteMessage(kind, data)
			}
		}))
	dialer := websocket.Dialer{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
	conn, response, err := dialer.Dial("wss://"+f.secure.listener.Addr().String(), nil)
	if err != nil || response.Header.Get("X-Set") != "1" {
		t.Fatal(response, err)
	}
	defer conn.Close()
	f.change(func(t *routing.Table) { t.Entries = nil })
	f.secure.Close()
	_ = conn.WriteMessage(websocket.TextMessage, []byte("ping"))
	if _, data, err := conn.ReadMessage(); string(data) != "ping" {
		t.Errorf("got %q, %v", data, err)
	}
	if got := f.Draining(); got != nil {
		t.Errorf("%v is draining", got)
	}
}

func TestStreamsInBothDirections(t *testing.T) {
	f := newFront(t)
	f.route("h", model.Route{}, f.instance("app", func(w http.ResponseWriter, r *http.Request) {
		control := http.NewResponseController(w)
		_ = control.EnableFullDuplex()
		for lines := bufio.NewScanner(r.Body); lines.Scan(); {
			fmt.Fprintln(w, lines.Text())
			_ = control.Flush()
		}
		w.Header().Set(http.TrailerPrefix+"Sum", "7")
	}))
	for _, url := range []string{"http://h/", "https://h/"} {
		body, writer := io.Pipe()
		go fmt.Fprintln(writer, "one")
		response := must(f.client.Post(url, "text/plain", body))
		reader := bufio.NewReader(response.Body)
		got := must(reader.ReadString('\n'))
		fmt.Fprintln(writer, "two")
		writer.Close()
		got += string(must(io.ReadAll(reader)))
		if got != "one\ntwo\n" || response.Trailer.Get("Sum") != "7" {
			t.Errorf("%s: got %q with %v", url, got, response.Trailer)
		}
	}
}

func TestClientThatLeavesEndsTheStream(t *testing.T) {
	f := newFront(t)
	ended := make(chan bool)
	f.route("h", model.Route{}, f.instance("app", func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintln(w, "event")
		w.(http.Flusher).Flush()
		<-r.Context().Done()
		close(ended)
	}))
	response := must(f.client.Get("http://h/"))
	if got := must(bufio.NewReader(response.Body).ReadString('\n')); got != "event\n" {
		t.Errorf("got %q", got)
	}
	response.Body.Close()
	<-ended
}

func TestInformationalResponses(t *testing.T) {
	f := newFront(t)
	f.route("h", model.Route{}, f.instance("app", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Link", "</a.css>")
		w.WriteHeader(http.StatusEarlyHints)
		w.Header()["Content-Type"] = nil
		fmt.Fprint(w, "<html>")
	}))
	for _, method := range []string{"GET", "POST"} {
		hint := ""
		ctx := httptrace.WithClientTrace(t.Context(), &httptrace.ClientTrace{Got1xxResponse: func(code int, h textproto.MIMEHeader) error {
			hint = fmt.Sprint(code, h["Link"])
			return nil
		}})
		f.read(f.client.Do(must(http.NewRequestWithContext(ctx, method, "http://h/", nil)))).want(200, "<html>", "Content-Type: ")
		if hint != "103 [</a.css>]" {
			t.Errorf("%s: got %q", method, hint)
		}
	}
}

func TestUploadWithExpectationAndTrailer(t *testing.T) {
	f := newFront(t)
	f.route("h", model.Route{}, f.instance("app", func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, string(must(io.ReadAll(r.Body))), r.Trailer.Get("Sum"))
	}))
	conn, reader := f.open("PUT / HTTP/1.1\r\nHost: h\r\nExpect: 100-continue\r\nTransfer-Encoding: chunked\r\nTrailer: Sum\r\n\r\n")
	got := f.read(http.ReadResponse(reader, nil)).want(100, "")
	fmt.Fprint(conn, "4\r\nbody\r\n0\r\nSum: 7\r\n\r\n")
	for got.StatusCode == 100 {
		got = f.read(http.ReadResponse(reader, nil))
	}
	if got.want(200, "body7").Close {
		t.Error("the connection is not kept")
	}
}

func TestInstanceThatHangs(t *testing.T) {
	f := newFront(t)
	hangs := f.scripted("hangs", func(net.Conn, *bufio.Reader) { <-t.Context().Done() })
	f.route("h", model.Route{Timeout: 50 * time.Millisecond}, hangs)
	f.route("h2c", model.Route{Timeout: 50 * time.Millisecond, Protocol: model.RouteH2C}, hangs)
	f.get("http://h/").want(504, "within 50ms")
	f.get("http://h2c/").want(504, "")
	f.do("POST", "http://h/", strings.NewReader("body")).want(504, "")
	f.do("POST", "https://h/", strings.NewReader(strings.Repeat("more than buffers hold", 1<<20))).want(504, "")
}

func TestBrokenAnswers(t *testing.T) {
	f := newFront(t)
	for i, text := range []string{
		"", "nonsense\r\n\r\n", "HTTP/1.1 042 Odd\r\n\r\n", "HTTP/1.1 101 Unasked\r\nConnection: Upgrade\r\nUpgrade: x\r\n\r\n",
		"HTTP/1.1 200 OK\r\nBig: " + strings.Repeat("x", 2*maxResponseHeaderBytes) + "\r\n\r\n",
	} {
		host := fmt.Sprint("h", i)
		f.route(host, model.Route{}, f.scripted("broken", func(conn net.Conn, reader *bufio.Reader) {
			_, _ = http.ReadRequest(reader)
			fmt.Fprint(conn, text)
		}))
		f.get("http://"+host).want(502, "not valid HTTP")
		f.do("POST", "http://"+host, nil).want(502, "not valid HTTP")
	}
}

func TestOnlySafeRequestsAreRepeated(t *testing.T) {
	f := newFront(t)
	var posts atomic.Int32
	f.route("h", model.Route{}, f.scripted("one answer a connection", func(conn net.Conn, reader *bufio.Reader) {
		for i := range 2 {
			r, err := http.ReadRequest(reader)
			if err == nil && r.Method == "POST" {
				posts.Add(1)
			}
			if i == 0 {
				fmt.Fprint(conn, "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok")
			}
		}
	}))
	f.wantShares(map[string]int{"ok": 3}, "http://h/")
	sent := int32(1)
	for ; f.do("POST", "http://h/", nil).StatusCode == 200 && sent < 10; sent++ {
	}
	if sent == 10 || posts.Load() != sent {
		t.Errorf("%d of %d requests arrived", posts.Load(), sent)
	}
	f.route("two", model.Route{}, f.scripted("dying", func(net.Conn, *bufio.Reader) {}), f.echo("app"))
	f.wantShares(map[string]int{"app": 4}, "http://two/")
}

func TestIdleConnections(t *testing.T) {
	f := newFront(t)
	conns, closed := make(chan net.Conn, 10), make(chan bool, 10)
	service := f.route("h", model.Route{}, f.scripted("app", func(conn net.Conn, reader *bufio.Reader) {
		conns <- conn
		for _, err := http.ReadRequest(reader); err == nil; _, err = http.ReadRequest(reader) {
			fmt.Fprint(conn, "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok")
		}
		closed <- true
	}))
	f.wantShares(map[string]int{"ok": 3}, "http://h/")
	if len(conns) != 1 {
		t.Errorf("%d connections were made", len(conns))
	}
	fmt.Fprint(<-conns, "HTTP/1.1 408 Timeout\r\nContent-Length: 0\r\n\r\n") // an unasked answer ends the connection
	<-closed
	f.get("http://h/").want(200, "ok")
	f.instances(service)
	<-closed
}

func TestClosedPortAnswersItsConnections(t *testing.T) {
	f := newFront(t)
	f.route("h", model.Route{}, f.echo("app"))
	conn, reader := f.open("GET / HTTP/1.1\r\n")
	f.get("http://h/") // it was accepted after the other
	f.plain.Close()
	fmt.Fprint(conn, "Host: h\r\n\r\n")
	if got := f.read(http.ReadResponse(reader, nil)).want(200, "app"); !got.Close {
		t.Error("the connection is kept")
	}
}

func TestBodyOfKnownLengthIsStreamed(t *testing.T) {
	f := newFront(t)
	f.route("h", model.Route{}, f.instance("app", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Length", "100")
		fmt.Fprintln(w, "first")
		w.(http.Flusher).Flush()
		<-r.Context().Done()
	}))
	conn, in := f.open("GET / HTTP/1.1\r\nHost: h\r\n\r\n")
	defer conn.Close()
	if line, err := bufio.NewReader(must(http.ReadResponse(in, nil)).Body).ReadString('\n'); line != "first\n" {
		t.Errorf("got %q, %v", line, err)
	}
}
