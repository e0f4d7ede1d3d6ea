package proxy

import (
	"bufio"
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

// front is a proxy on two ports of loopback.
type front struct {
	*Proxy
	t             *testing.T
	plain, secure *Port
	client        *http.Client
	accessLines   lockedBuffer
	next          routing.Table
}

type lockedBuffer struct {
	mu sync.Mutex
	bytes.Buffer
}

func (b *lockedBuffer) Write(data []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.Buffer.Write(data)
}

func (b *lockedBuffer) text() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.String()
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func newFront(t *testing.T, options ...func(*Proxy)) *front {
	t.Parallel()
	f := &front{t: t}
	f.Proxy = New(slog.New(slog.DiscardHandler), &f.accessLines)
	for _, option := range options {
		option(f.Proxy)
	}
	f.plain = f.Serve(must(net.Listen("tcp", "127.0.0.1:0")), false)
	f.secure = f.Serve(must(net.Listen("tcp", "127.0.0.1:0")), true)
	f.next.KeyPairs = map[string]*routing.KeyPair{"*": keyPair("default", routing.SourceCluster, time.Hour)}
	f.client = &http.Client{
		Transport: &http.Transport{
			DialContext: func(_ context.Context, _, address string) (net.Conn, error) {
				if strings.HasSuffix(address, ":443") {
					return net.Dial("tcp", f.secure.listener.Addr().String())
				}
				return net.Dial("tcp", f.plain.listener.Addr().String())
			},
			TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, ForceAttemptHTTP2: true,
		},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	t.Cleanup(func() {
		f.client.CloseIdleConnections()
		f.plain.Close()
		f.secure.Close()
		f.Wait()
	})
	return f
}

// change serves a changed copy of the table.
func (f *front) change(edit func(*routing.Table)) {
	before := f.table.Load().Table
	edit(&f.next)
	t := f.next
	t.Entries, t.Services, t.Users, t.KeyPairs = slices.Clone(t.Entries), maps.Clone(t.Services), maps.Clone(t.Users), maps.Clone(t.KeyPairs)
	f.Update(&t, &routing.Changes{
		Added:    seq.Select(t.Entries, func(e *routing.Entry) bool { return !slices.Contains(before.Entries, e) }),
		Removed:  seq.Select(before.Entries, func(e *routing.Entry) bool { return !slices.Contains(t.Entries, e) }),
		Services: changedKeys(before.Services, t.Services), Users: changedKeys(before.Users, t.Users), Hosts: changedKeys(before.KeyPairs, t.KeyPairs),
	})
}

func changedKeys[V any](before, after map[string]*V) []string {
	return seq.Select(slices.Concat(seq.SortedKeys(before), seq.SortedKeys(after)), func(key string) bool {
		return before[key] != after[key] || after[key] == nil
	})
}

// route adds a route with a service of its own, and returns the service's name.
func (f *front) route(host string, r model.Route, instances ...routing.Instance) string {
	r.Canonicalize()
	name := fmt.Sprint("s", len(f.next.Entries))
	f.next.Entries = append(f.next.Entries, &routing.Entry{Namespace: "default", JobID: "job", Service: name, Port: "http", Host: host, Route: &r})
	f.instances(name, instances...)
	return name
}

func (f *front) instances(service string, list ...routing.Instance) {
	s := &routing.Service{}
	for _, in := range list {
		in.ID += "-" + service + "-http"
		s.Instances = append(s.Instances, in)
	}
	services := map[string]*routing.Service{}
	for key, old := range f.next.Services {
		services[key] = old
	}
	services[routing.Key("default", service)] = s
	f.change(func(t *routing.Table) { t.Services = services })
}

func (f *front) trust(ranges ...string) {
	var list []netip.Prefix
	for _, text := range ranges {
		list = append(list, must(model.ParseAddressRange(text)))
	}
	f.change(func(t *routing.Table) { t.TrustedProxies = list })
}

func instanceAt(name string, address net.Addr) routing.Instance {
	return routing.Instance{ID: name, Address: netip.MustParseAddrPort(address.String()), Weight: 1, VirtualPort: 80}
}

// instance starts a server that speaks HTTP/1 and h2c.
func (f *front) instance(name string, handler http.HandlerFunc) routing.Instance {
	s := httptest.NewUnstartedServer(handler)
	s.Config.Protocols = new(http.Protocols)
	s.Config.Protocols.SetHTTP1(true)
	s.Config.Protocols.SetUnencryptedHTTP2(true)
	s.Start()
	f.t.Cleanup(s.Close)
	return instanceAt(name, s.Listener.Addr())
}

// echo starts an instance that answers with its name, and with the request in headers that begin with Got-.
func (f *front) echo(name string) routing.Instance {
	return f.instance(name, func(w http.ResponseWriter, r *http.Request) {
		for key, values := range r.Header {
			w.Header()["Got-"+key] = values
		}
		w.Header().Set("Got-Line", r.Method+" "+r.Host+r.RequestURI+" "+r.Proto)
		body, _ := io.ReadAll(r.Body)
		fmt.Fprint(w, name, string(body))
	})
}

// scripted starts an instance that gives each connection to a function.
func (f *front) scripted(name string, serve func(net.Conn, *bufio.Reader)) routing.Instance {
	l := must(net.Listen("tcp", "127.0.0.1:0"))
	f.t.Cleanup(func() { l.Close() })
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer conn.Close()
				serve(conn, bufio.NewReader(conn))
			}()
		}
	}()
	return instanceAt(name, l.Addr())
}

// dead returns an instance whose port is reserved, and refuses connections.
func (f *front) dead(name string) routing.Instance {
	fd := must(syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0))
	f.t.Cleanup(func() { syscall.Close(fd) })
	if err := syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}); err != nil {
		f.t.Fatal(err)
	}
	return instanceAt(name, &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: must(syscall.Getsockname(fd)).(*syscall.SockaddrInet4).Port})
}

type answer struct {
	*http.Response
	t    *testing.T
	body string
}

func (f *front) read(response *http.Response, err error) answer {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
	defer response.Body.Close()
	return answer{response, f.t, string(must(io.ReadAll(response.Body)))}
}

// do sends a request. Headers are written as "Name: value".
func (f *front) do(method, url string, body io.Reader, headers ...string) answer {
	f.t.Helper()
	r := must(http.NewRequest(method, url, body))
	for _, line := range headers {
		name, value, _ := strings.Cut(line, ": ")
		r.Header.Add(name, value)
	}
	return f.read(f.client.Do(r))
}

func (f *front) get(url string, headers ...string) answer {
	f.t.Helper()
	return f.do("GET", url, nil, headers...)
}

// open connects to the plain port and writes text.
func (f *front) open(text string) (net.Conn, *bufio.Reader) {
	conn := must(net.Dial("tcp", f.plain.listener.Addr().String()))
	f.t.Cleanup(func() { conn.Close() })
	_, _ = io.WriteString(conn, text) // the proxy may refuse it halfway
	return conn, bufio.NewReader(conn)
}

func (f *front) raw(text string) answer {
	f.t.Helper()
	conn, reader := f.open(text)
	defer conn.Close()
	return f.read(http.ReadResponse(reader, nil))
}

// want checks the status, a part of the body, and headers. "Name: " stands for a header that is absent.
func (a answer) want(status int, body string, headers ...string) answer {
	a.t.Helper()
	if a.StatusCode != status || !strings.Contains(a.body, body) {
		a.t.Errorf("got %d %q, want %d with %q", a.StatusCode, a.body, status, body)
	}
	for _, line := range headers {
		name, value, _ := strings.Cut(line, ": ")
		if got := strings.Join(a.Header.Values(name), ", "); got != value {
			a.t.Errorf("%s is %q, want %q", name, got, value)
		}
	}
	return a
}

// wantShares sends requests, and checks how often each body comes back.
func (f *front) wantShares(want map[string]int, url string, headers ...string) {
	f.t.Helper()
	got := map[string]int{}
	for _, count := range want {
		for range count {
			got[f.get(url, headers...).body]++
		}
	}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		f.t.Errorf("got %v, want %v", got, want)
	}
}

func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for deadline := time.Now().Add(30 * time.Second); !holds(); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("waited in vain until", what)
		}
	}
}

func keyPair(name, source string, left time.Duration) *routing.KeyPair {
	key := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, DNSNames: []string{name}, NotBefore: time.Now().Add(-24 * time.Hour), NotAfter: time.Now().Add(left),
	}
	return &routing.KeyPair{
		Chain:  pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: must(x509.CreateCertificate(rand.Reader, template, template, key.Public(), key))}),
		Key:    pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: must(x509.MarshalPKCS8PrivateKey(key))}),
		Source: source,
	}
}
