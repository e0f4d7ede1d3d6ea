package proxy

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

const plainGet = "GET / HTTP/1.1\r\nHost: h\r\n\r\n"

func (p *connPool) size() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.places) + len(p.byPeer)
}

func TestWhichConnectionIsShed(t *testing.T) {
	p := &connPool{limit: 5, peerLimit: 2}
	conns := map[string]*clientConn{}
	add := func(name, peer, want string) *clientConn {
		t.Helper()
		address, _ := netip.ParseAddr(peer)
		conns[name] = &clientConn{peer: customer(address)}
		if shed := append(p.set(conns[name], 1), nil); shed[0] != conns[want] || len(shed) > 2 {
			t.Errorf("%s sheds %v of %v, want %q", name, shed, conns, want)
		}
		return conns[name]
	}
	add("kept", "", "").useful.Store(true)
	add("silent", "", "")
	add("busy", "2001:db8::1", "").requests.Add(1)
	add("second", "2001:db8::2", "")
	add("third", "2001:db8::3", "second").requests.Add(1)
	add("fourth", "2001:db8::4", "fourth")
	add("trusted", "", "")
	add("other", "192.0.2.1", "silent")
	for _, c := range conns {
		p.remove(c)
	}
	if p.size() != 0 || p.all.sum != 0 {
		t.Errorf("%d entries and an amount of %d are left, want none", p.size(), p.all.sum)
	}
}

func TestSilentConnectionsAreShed(t *testing.T) {
	f := newFront(t, func(p *Proxy) {
		p.conns.peerLimit = 1
		p.clientPatience = time.Hour
	})
	f.route("h", model.Route{}, f.echo("app"))
	_, silent := f.open("")
	f.raw(plainGet).want(200, "app")
	_, _ = io.ReadAll(silent)
	eventually(t, "no connection counts", func() bool { return f.conns.size() == 0 })
}

func TestUnfinishedHeadersAreShed(t *testing.T) {
	f := newFront(t, func(p *Proxy) {
		p.headers.peerLimit = 16_000
		p.clientPatience = time.Hour
	})
	f.route("h", model.Route{}, f.echo("app"))
	filler := strings.Repeat("x", 15_000)
	small, answers := f.open("")
	for start, port := range map[string]*Port{"GET / HTTP/1.1\r\nBig: ": f.plain, "\x16\x03\x01\x3f\x00": f.secure} {
		stuck := must(net.Dial("tcp", port.listener.Addr().String()))
		defer stuck.Close()
		fmt.Fprint(stuck, start, filler[:freeHeaderBytes])
		eventually(t, "its bytes count", func() bool { return f.headers.size() > 0 })
		f.raw("GET / HTTP/1.1\r\nHost: h\r\nCookie: "+filler+"\r\n\r\n").want(200, "app")
		_, _ = io.ReadAll(stuck)
		eventually(t, "all has ended", func() bool { return f.plain.open.Load()+f.secure.open.Load() == 1 && f.headers.size() == 0 })
	}
	f.do("POST", "http://h/", strings.NewReader(strings.Repeat(filler, 10))).want(200, "app")
	fmt.Fprint(small, plainGet)
	f.read(http.ReadResponse(answers, nil)).want(200, "app")
}

func TestHeadersCountWhileTheyAreInMemory(t *testing.T) {
	f := newFront(t)
	conn, reader := f.open("POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 1\r\nBig: " + strings.Repeat("x", 2*freeHeaderBytes) + "\r\n\r\n")
	f.read(http.ReadResponse(reader, nil)).want(404, "")
	if got := f.headersInMemory.Load(); got < 2*freeHeaderBytes {
		t.Errorf("%d bytes count while the body is awaited, want all headers", got)
	}
	conn.Close()
	eventually(t, "nothing counts", func() bool { return f.headersInMemory.Load() == 0 })
}

func TestRequestsLeaveRoomForOthers(t *testing.T) {
	f := newFront(t, func(p *Proxy) { p.byClient.limit, p.byNamespace.limit = 10, 10 })
	f.trust("127.0.0.1")
	arrived := make(chan bool)
	f.next.Entries = []*routing.Entry{{Namespace: "other", Host: "other", Route: &model.Route{Path: "/", Redirect: &model.RouteRedirect{To: "/x"}}}}
	f.route("h", model.Route{}, f.instance("hangs", func(_ http.ResponseWriter, r *http.Request) {
		arrived <- true
		<-r.Context().Done()
	}))
	settled := func(n int) {
		eventually(t, fmt.Sprint(n, " requests count"), func() bool { return f.byClient.used.Load()+f.byNamespace.used.Load() == int64(2*n) })
	}
	var open []net.Conn
	hang := func(client string, count int) {
		settled(len(open))
		for range count {
			conn, _ := f.open("GET / HTTP/1.1\r\nHost: h\r\nX-Forwarded-For: " + client + "\r\n\r\n")
			open = append(open, conn)
			<-arrived
		}
	}
	f.get("http://other/", slices.Repeat([]string{"A: b"}, http.DefaultMaxHeaderValueCount+1)...).want(431, "")
	hang("192.0.2.1", 4)
	large := slices.Repeat([]string{"A: " + strings.Repeat("b", 100)}, 490)
	f.get("http://other/", append(large, "X-Forwarded-For: 192.0.2.1")...).want(503, "in flight")
	hang("192.0.2.1", 1)
	f.get("http://other/", "X-Forwarded-For: 192.0.2.1").want(503, "in flight", "Retry-After: 5")
	hang("192.0.2.2", 3)
	f.get("https://h/").want(503, "in flight")
	settled(8)
	f.get("http://other/").want(302, "")
	for _, conn := range open {
		conn.Close()
	}
	settled(0)
}

func TestPasswordChecksTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPasswords()
		p.width = 1
		first, second := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.2")
		ctx, leave := context.WithCancel(t.Context())
		var flood sync.WaitGroup
		for range 100 {
			flood.Go(func() { _ = p.inTurn(ctx, asker{"a", 1, first}, func() { time.Sleep(time.Second) }) })
		}
		for who, want := range map[asker]time.Duration{{"b", 3, first}: 0, {"a", 2, first}: time.Second, {"a", 1, second}: time.Second} {
			synctest.Wait()
			began := time.Now()
			if err := p.inTurn(ctx, who, func() {}); err != nil || time.Since(began) > want {
				t.Errorf("%v waited %v with %v, want at most %v", who, time.Since(began), err, want)
			}
		}
		left := time.Now()
		leave()
		flood.Wait()
		if time.Since(left) > time.Second || len(p.queues) > 0 {
			t.Errorf("the work went on for %v and left %d queues, want one check and none", time.Since(left), len(p.queues))
		}
	})
}

func TestOnlyNewPasswordsWaitForATurn(t *testing.T) {
	f := newFront(t, func(p *Proxy) { p.passwords.width = 1 })
	service := f.route("h", model.Route{BasicAuth: &model.RouteBasicAuth{Users: []string{shaUser}}}, f.echo("app"))
	f.get("http://h/", login("sha", "password")).want(200, "app")
	f.instances(service, f.echo("next"))
	_ = f.passwords.inTurn(t.Context(), asker{"default", 1 << 60, netip.IPv4Unspecified()}, func() {
		f.get("http://h/", login("sha", "password")).want(200, "next")
	})
}

func TestForwardAuthStaysInItsNamespace(t *testing.T) {
	f := newFront(t)
	const theirs = "192.0.2.7:80"
	f.next.Owners = routing.NewOwners()
	f.next.Owners.AddInstance("other", netip.MustParseAddrPort(theirs))
	f.route("h", model.Route{ForwardAuth: &model.RouteForwardAuth{URL: "http://auth.example"}})
	e := f.table.Load().routes[f.next.Entries[0]].used[0]
	for resolved, want := range map[string]error{theirs: errForeign, "192.0.2.8:80": nil} {
		if got := e.checkResolved("tcp", resolved, nil); got != want {
			t.Errorf("%s: got %v, want %v", resolved, got, want)
		}
	}
}
