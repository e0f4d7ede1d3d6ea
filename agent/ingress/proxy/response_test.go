package proxy

import (
	"bufio"
	"compress/gzip"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/model"
)

func TestCORS(t *testing.T) {
	f := newFront(t)
	app := f.instance("app", func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Access-Control-Allow-Origin", "*") })
	f.route("h", model.Route{BasicAuth: &model.RouteBasicAuth{Users: []string{shaUser}}, CORS: &model.RouteCORS{
		Origins: []string{"https://a.test", "https://*.b.test"}, Methods: []string{"PUT"},
		ExposeHeaders: []string{"X-Id"}, Credentials: true, MaxAge: time.Minute,
	}}, app)
	const allow, asks = "Access-Control-Allow-", "Access-Control-Request-Method: PUT"
	f.do("OPTIONS", "http://h/", nil, "Origin: https://x.b.test", asks, "Access-Control-Request-Headers: x-a").
		want(204, "", allow+"Origin: https://x.b.test", allow+"Methods: PUT", allow+"Headers: x-a", allow+"Credentials: true", "Access-Control-Max-Age: 60")
	f.do("OPTIONS", "http://h/", nil, "Origin: https://a.test").want(401, "", allow+"Origin: https://a.test")
	f.get("http://h/", "Origin: https://a.test", login("sha", "password")).want(200, "", allow+"Origin: https://a.test", "Access-Control-Expose-Headers: X-Id")
	for _, origin := range []string{"http://a.test", "https://a.test:81", "https://b.test", "https://xb.test", "https://x.y.b.test", "null"} {
		f.do("OPTIONS", "http://h/", nil, "Origin: "+origin, asks).want(403, "origin", allow+"Origin: ")
		f.get("http://h/", "Origin: "+origin, login("sha", "password")).want(200, "", allow+"Origin: ", "Vary: Origin")
	}
}

func TestRouteCannotRemoveTheIngressVary(t *testing.T) {
	none := map[string]string{"Vary": ""}
	for want, route := range map[string]model.Route{
		"Vary: Origin":          {ResponseHeaders: none, CORS: &model.RouteCORS{Origins: []string{"https://a.test"}}},
		"Vary: Accept-Encoding": {ResponseHeaders: none, Compress: true},
	} {
		t.Run(want, func(t *testing.T) {
			f := newFront(t)
			f.route("h", route, f.instance("app", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, strings.Repeat("text ", 1000)) }))
			f.get("http://h/", "Accept-Encoding: gzip").want(200, "", want)
		})
	}
}

func TestCompression(t *testing.T) {
	f := newFront(t)
	text := strings.Repeat("a line of text\n", 10_000)
	f.route("h", model.Route{Compress: true}, f.instance("app", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Etag", `"1"`)
		for name, values := range r.URL.Query() {
			w.Header()[name] = values
		}
		http.ServeContent(w, r, "a.json", time.Time{}, strings.NewReader(text))
	}))
	const accepts = "Accept-Encoding: br, gzip;q=0.5"
	for _, url := range []string{"http://h/", "https://h/"} {
		got := f.get(url, accepts).want(200, "", "Content-Encoding: gzip", `Etag: W/"1"`, "Vary: Accept-Encoding", "Accept-Ranges: ")
		if plain := must(io.ReadAll(must(gzip.NewReader(strings.NewReader(got.body))))); string(plain) != text || len(got.body) > len(text)/10 {
			t.Errorf("%d bytes give %d, want far fewer that give %d", len(got.body), len(plain), len(text))
		}
	}
	f.get("http://h/", "Accept-Encoding: gzip; q=0").want(200, text, "Vary: Accept-Encoding")
	f.get("http://h/", accepts, "Range: bytes=0-2000").want(206, text[:2000])
	f.get("http://h/", accepts, `If-None-Match: W/"1"`).want(304, "")
	for _, query := range []string{"Content-Type=image/png", "Content-Type=text/event-stream", "Content-Encoding=br", "Cache-Control=no-transform"} {
		f.get("http://h/?"+query, accepts).want(200, text)
	}
}

func TestCompressedStreamIsNeitherHeldNorCompleted(t *testing.T) {
	f := newFront(t)
	read := make(chan bool)
	f.route("h", model.Route{Compress: true}, f.instance("app", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintln(w, "first")
		w.(http.Flusher).Flush()
		<-read
		panic(http.ErrAbortHandler)
	}))
	response := must(f.client.Get("http://h/"))
	defer response.Body.Close()
	line := must(bufio.NewReader(response.Body).ReadString('\n'))
	close(read)
	if _, err := io.ReadAll(response.Body); line != "first\n" || !response.Uncompressed || err == nil {
		t.Errorf("got %q (compressed: %t) and %v, want a compressed line and an error", line, response.Uncompressed, err)
	}
}

func TestConnectionOfAPostIsNotKeptLong(t *testing.T) {
	f := newFront(t)
	closed := make(chan bool, 1)
	f.route("h", model.Route{}, f.scripted("app", func(conn net.Conn, reader *bufio.Reader) {
		must(http.ReadRequest(reader))
		fmt.Fprint(conn, "HTTP/1.1 204 No Content\r\n\r\n")
		_, _ = io.ReadAll(reader)
		closed <- true
	}))
	f.do("POST", "http://h/", nil).want(204, "")
	eventually(t, "the proxy closes the connection", func() bool { return len(closed) > 0 })
}

func TestAnswerToAnUnreadUpload(t *testing.T) {
	f := newFront(t)
	f.route("h", model.Route{}, f.scripted("app", func(conn net.Conn, reader *bufio.Reader) {
		must(http.ReadRequest(reader))
		fmt.Fprint(conn, "HTTP/1.1 413 Too Large\r\nConnection: close\r\nContent-Length: 3\r\n\r\nbig")
	}))
	upload := strings.Repeat("x", 1<<20)
	for range 20 {
		f.do("POST", "https://h/", strings.NewReader(upload)).want(413, "big")
	}
}

func TestOnlyAMachineThatDoesNotAnswerIsSilent(t *testing.T) {
	for name, c := range map[string]struct {
		info unix.TCPInfo
		want time.Duration
	}{
		"a closed window":         {unix.TCPInfo{}, 0},
		"a probe on its way":      {unix.TCPInfo{Probes: 1}, 0},
		"data that found no room": {unix.TCPInfo{Retransmits: 9, Last_data_sent: 60_001}, 0},
		"lost probes":             {unix.TCPInfo{Probes: 2}, time.Minute},
		"lost data":               {unix.TCPInfo{Retransmits: 9, Last_data_sent: 2000}, time.Minute},
	} {
		c.info.Last_ack_recv, c.info.Last_data_recv = 60_000, 90_000
		if got := unanswered(&c.info); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
