package proxy

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/model"
)

func TestHopByHopHeadersTrailersAndCutBodies(t *testing.T) {
	const request = "GET /a%2Fb?x=1;y HTTP/1.1\r\nHost: HOST\r\nConnection: keep-alive, private\r\nPrivate: 1\r\nProxy-Authorization: secret\r\n" +
		"Twice: 1\r\nTwice: 2\r\n\r\n"
	f, hosts := newFront(t), 0
	for reply, want := range map[string]string{
		"Connection: Inner\r\nInner: 1\r\nContent-Length: 2\r\n\r\nok":                     "ok <nil> map[]",
		"Transfer-Encoding: chunked\r\nTrailer: Sum\r\n\r\n2\r\nok\r\n0\r\nSum: 7\r\n\r\n": "ok <nil> map[Sum:[7]]",
		"Transfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\nSum: 7\r\n\r\n":                 "ok <nil> map[Sum:[7]]",
		"Transfer-Encoding: chunked\r\n\r\n2\r\nok\r\n":                                    "ok unexpected EOF map[]",
		"\r\nok": "ok <nil> map[]",
	} {
		hosts++
		host := fmt.Sprint("h", hosts)
		f.route(host, model.Route{}, f.scripted("a", func(conn net.Conn, reader *bufio.Reader) {
			r := must(http.ReadRequest(reader))
			if got := fmt.Sprint(r.RequestURI, r.Header["Private"], r.Header["Proxy-Authorization"], r.Header["Twice"]); got != "/a%2Fb?x=1;y[] [] [1 2]" {
				t.Errorf("the instance got %s", got)
			}
			fmt.Fprint(conn, "HTTP/1.1 200 OK\r\n", reply)
			conn.Close()
		}))
		_, reader := f.open(strings.Replace(request, "HOST", host, 1))
		response := must(http.ReadResponse(reader, nil))
		body, err := io.ReadAll(response.Body)
		response.Body.Close()
		if got := fmt.Sprintf("%s %v %v", body, err, response.Trailer); got != want || response.Header["Inner"] != nil {
			t.Errorf("%q: got %s with %v, want %s", reply, got, response.Header, want)
		}
	}
}
