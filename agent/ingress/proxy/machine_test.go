package proxy

import (
	"crypto/tls"
	"io"
	"net"
	"testing"
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

func TestLocalhostNamesAreForThisMachine(t *testing.T) {
	f := newFront(t)
	app := f.echo("private")
	f.route("shop.localhost", model.Route{}, app)
	f.route("*.apps.localhost", model.Route{HTTPS: model.HTTPSRequired}, app)
	f.route("a.com", model.Route{}, f.echo("public"))
	unknown := f.get("http://b.com/").want(404, "").body
	for range 2 { // the second time, the loopback is a trusted proxy
		f.get("http://shop.localhost/").want(200, "private")
		for _, header := range []string{"X-Forwarded-For: 192.0.2.1", "X-Forwarded-For: 127.0.0.1", "X-Real-Ip: 192.0.2.1", "Forwarded: for=x", "Via: 1.1 x"} {
			for _, url := range []string{"http://shop.localhost/", "http://SHOP.Localhost.:80/", "https://shop.localhost/", "http://x.apps.localhost/"} {
				f.get(url, header).want(404, unknown)
			}
			f.raw("GET http://shop.localhost/ HTTP/1.1\r\nHost: a.com\r\n"+header+"\r\n\r\n").want(404, unknown)
			f.get("http://a.com/", header).want(200, "public")
		}
		f.trust("127.0.0.1")
	}
	for _, line := range []string{"PROXY TCP4 192.0.2.1 192.0.2.2 1 80", "PROXY TCP4 127.0.0.1 127.0.0.1 1 80", "PROXY UNKNOWN"} {
		f.raw(line+"\r\nGET / HTTP/1.1\r\nHost: shop.localhost\r\n\r\n").want(404, unknown)
	}
}

func TestLocalhostCertificatesAreForThisMachine(t *testing.T) {
	f := newFront(t)
	f.next.KeyPairs["shop.localhost"] = keyPair("shop.localhost", routing.SourceCluster, time.Hour)
	f.route("shop.localhost", model.Route{})
	f.trust("127.0.0.1")
	for first, want := range map[string]string{"": "shop.localhost", "PROXY TCP4 192.0.2.1 192.0.2.2 1 443\r\n": "default"} {
		conn := must(net.Dial("tcp", f.secure.listener.Addr().String()))
		must(io.WriteString(conn, first))
		secure := tls.Client(conn, &tls.Config{ServerName: "shop.localhost", InsecureSkipVerify: true})
		if err := secure.Handshake(); err != nil {
			t.Fatal(err)
		}
		if got := secure.ConnectionState().PeerCertificates[0].Subject.CommonName; got != want {
			t.Errorf("after %q, the certificate is for %s", first, got)
		}
		secure.Close()
	}
}

func TestATakenGuardIsCountedWithItsRoute(t *testing.T) {
	f := newFront(t)
	f.route("shop.localhost", model.Route{}, f.echo("app"))
	written := *f.next.Entries[0]
	written.Host, written.Route = "a.com", &model.Route{Path: "/admin", Allow: []string{"192.0.2.1"}}
	generated := *f.next.Entries[0]
	generated.Generated = true
	f.change(func(t *routing.Table) { t.Entries = routing.InForce([]*routing.Entry{&generated, &written}) })
	f.get("http://shop.localhost/").want(200, "app")
	f.get("http://shop.localhost/admin/x").want(403, "")
	if counts := f.Metrics(); len(counts) != 1 || counts[0].Path != "/" { // the servers know no other path, and would take the app for idle
		t.Errorf("counted %+v", counts)
	}
}

// ends is a socket that has nothing but addresses.
type ends struct {
	socket
	from, to string
}

func (e ends) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.ParseIP(e.from)} }
func (e ends) LocalAddr() net.Addr  { return &net.TCPAddr{IP: net.ParseIP(e.to)} }

func TestWhoIsOnThisMachine(t *testing.T) {
	for e, want := range map[ends]bool{
		{from: "127.0.0.1", to: "127.0.0.53"}: true, {from: "::1", to: "::1"}: true, {from: "10.0.0.1", to: "10.0.0.1"}: true,
		{from: "10.0.0.2", to: "10.0.0.1"}: false, {from: "172.26.64.2", to: "172.26.64.1"}: false, {from: "172.26.64.2", to: "127.0.0.1"}: false,
		{from: "254.64.0.1", to: "172.26.64.1"}: false, {from: "2001:db8::2", to: "2001:db8::1"}: false,
	} {
		if got := (&clientConn{socket: e}).fromOwnMachine(); got != want {
			t.Errorf("from %s to %s: %v", e.from, e.to, got)
		}
	}
}
