package ingress

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/expfmt"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

func TestMain(m *testing.M) {
	if !Main(os.Args) {
		os.Exit(m.Run())
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for deadline := time.Now().Add(30 * time.Second); !holds(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("waited in vain until", what)
		}
	}
}

// reservePort binds a port without listening. That keeps other tests off it, and still lets the proxy listen.
func reservePort(t *testing.T) int {
	fd := must(unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0))
	t.Cleanup(func() { unix.Close(fd) })
	_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1)
	if err := unix.Bind(fd, &unix.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}); err != nil {
		t.Fatal(err)
	}
	return must(unix.Getsockname(fd)).(*unix.SockaddrInet4).Port
}

// node is an agent's side, with one instance. The instance holds /slow until finish, and echoes on /upgrade.
type node struct {
	*Runner
	t               *testing.T
	table           *routing.Table
	arrived, finish chan bool
}

func newNode(t *testing.T) *node {
	n := &node{t: t, arrived: make(chan bool), finish: make(chan bool)}
	app := httptest.NewServer(http.HandlerFunc(n.answer))
	t.Cleanup(app.Close)
	n.table = &routing.Table{
		Entries: []*routing.Entry{{Namespace: "default", JobID: "job", Service: "web", Port: "http", Host: "*", Route: &model.Route{Path: "/"}}},
		Services: map[string]*routing.Service{
			"default/web": {Instances: []routing.Instance{{ID: "a-web-http", Address: netip.MustParseAddrPort(app.Listener.Addr().String()), Weight: 1}}},
		},
	}
	dir := filepath.Join(t.TempDir(), strings.Repeat("too long for a socket ", 6))
	n.Runner = New(Config{Dir: dir, Address: "127.0.0.1", HTTPPort: reservePort(t), Logger: slog.New(slog.NewTextHandler(t.Output(), nil))})
	t.Cleanup(func() {
		if err := n.Stop(context.Background()); err != nil {
			t.Error(err)
		}
		n.Close()
		if output, _ := os.ReadFile(filepath.Join(dir, crashFile)); len(output) > 0 {
			t.Errorf("the proxy wrote: %s", output)
		}
	})
	return n
}

func (n *node) answer(w http.ResponseWriter, r *http.Request) {
	switch r.URL.Path {
	case "/slow":
		n.arrived <- true
		<-n.finish
	case "/upgrade":
		conn, buffered, _ := http.NewResponseController(w).Hijack()
		defer conn.Close()
		fmt.Fprint(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
		_, _ = io.Copy(conn, buffered)
	default:
		_, _ = io.Copy(io.Discard, r.Body)
	}
}

// restart replaces the agent by one of the given build.
func (n *node) restart(build string) {
	n.Close()
	n.Runner = New(n.config)
	n.build = build
}

func (n *node) sync() Status {
	n.t.Helper()
	status, err := n.Sync(n.t.Context(), n.table, nil, nil)
	if err != nil {
		n.t.Fatal(err)
	}
	return status
}

func (n *node) change(edit func(*routing.Table)) Status {
	n.t.Helper()
	next := *n.table
	edit(&next)
	n.table = &next
	return n.sync()
}

func (n *node) address() string { return fmt.Sprint("127.0.0.1:", n.config.HTTPPort) }

// get returns the status, or 0.
func (n *node) get(path string) int {
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := client.Get("http://user:password@" + n.address() + path)
	if err != nil {
		return 0
	}
	response.Body.Close()
	return response.StatusCode
}

func (n *node) want(status int) {
	n.t.Helper()
	if got := n.get("/"); got != status {
		n.t.Errorf("got status %d, want %d", got, status)
	}
}

// websocket opens a connection, and returns a function that checks it.
func (n *node) websocket() (conn net.Conn, check func()) {
	conn = must(net.Dial("tcp", n.address()))
	n.t.Cleanup(func() { conn.Close() })
	fmt.Fprint(conn, "GET /upgrade HTTP/1.1\r\nHost: h\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
	reader := bufio.NewReader(conn)
	must(http.ReadResponse(reader, nil))
	return conn, func() {
		fmt.Fprintln(conn, "ping")
		if line, err := reader.ReadString('\n'); line != "ping\n" {
			n.t.Errorf("the websocket gave %q, %v", line, err)
		}
	}
}

func runs(pid int) bool {
	args, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	return strings.Contains(string(args), mainArg)
}

func TestProxyRunsOnlyWithRoutes(t *testing.T) {
	n := newNode(t)
	must(n.Sync(t.Context(), &routing.Table{}, nil, nil))
	if _, err := os.Stat(n.config.Dir); n.Ended() != nil || err == nil {
		t.Error("something was started without a route")
	}
	n.sync()
	pid, ended := n.PID(), n.Ended()
	result := make(chan int)
	go func() { result <- n.get("/slow") }()
	<-n.arrived
	if got := n.change(func(t *routing.Table) { t.Entries = nil }).Draining; !slices.Equal(got, []string{"a-web-http"}) {
		t.Errorf("%v is draining", got)
	}
	n.want(0)
	n.finish <- true
	if got := <-result; got != 200 {
		t.Errorf("the last request got %d", got)
	}
	eventually(t, "the proxy ends", func() bool { return !runs(pid) && must(n.Status(t.Context())).Draining == nil })
	select {
	case <-ended:
		t.Error("its end counts as unexpected")
	default:
	}
}

func TestProxyHasNoPrivileges(t *testing.T) {
	t.Setenv("STEPPE_TOKEN", "secret")
	n := newNode(t)
	n.sync()
	want := []string{"NoNewPrivs:\t1", "CapEff:\t0000000000000000", "CapPrm:\t0000000000000000"}
	if os.Geteuid() == 0 {
		want = append(want, "Uid:\t60999\t60999\t60999\t60999", "Gid:\t60999\t60999\t60999\t60999", "Groups:\t \n")
	}
	for _, file := range must(filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", n.PID()))) {
		for _, line := range want {
			if status := string(must(os.ReadFile(file))); !strings.Contains(status, line) {
				t.Fatalf("no %q in %s", line, status)
			}
		}
	}
	if variables, _ := os.ReadFile(fmt.Sprintf("/proc/%d/environ", n.PID())); strings.Contains(string(variables), "secret") {
		t.Error("the proxy has the agent's environment")
	}
}

func TestAgentWithoutRoot(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("the other tests show it")
	}
	cmd := exec.Command(self, "-test.run", "^Test(ProxyHasNoPrivileges|LogsWhileTheAgentIsAway)$")
	cmd.Dir = "/"
	cmd.Env = []string{}
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
	if output, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, output)
	}
}

func TestLogsWhileTheAgentIsAway(t *testing.T) {
	n := newNode(t)
	n.change(func(t *routing.Table) { t.AccessLog = true })
	access := filepath.Join(n.config.Dir, logDir, "access.log")
	has := func(path, text string) func() bool {
		return func() bool {
			data, _ := os.ReadFile(path)
			return strings.Contains(string(data), text)
		}
	}
	n.Close()
	n.get("/first")
	eventually(t, "the request is logged", has(access, `"path":"/first"`))
	if err := os.Truncate(access, maxLogBytes); err != nil {
		t.Fatal(err)
	}
	n.get("/second")
	eventually(t, "the log is rotated", has(access+".1", "/first"))
	eventually(t, "the next request is logged", has(access, "/second"))
	eventually(t, "the proxy's own log is there", has(filepath.Join(n.config.Dir, logDir, "proxy.log"), "listening"))
}

func TestAdoptionKeepsSecrets(t *testing.T) {
	n := newNode(t)
	guarded := *n.table.Entries[0]
	guarded.Route = &model.Route{Path: "/", BasicAuth: &model.RouteBasicAuth{Variable: "users"}}
	users := &routing.Users{Lines: []string{"user:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g="}}
	withUsers := func(u *routing.Users) func(*routing.Table) {
		return func(t *routing.Table) {
			t.Entries = []*routing.Entry{&guarded}
			t.Users = map[string]*routing.Users{"default/users": u}
		}
	}
	n.change(withUsers(nil))
	n.want(503)
	n.change(withUsers(users))
	first := n.PID()
	n.restart(n.build)
	n.sync()
	n.restart("newer")
	n.change(withUsers(nil))
	n.want(200)
	if n.PID() != first {
		t.Error("the proxy was replaced too early")
	}
	n.change(withUsers(users))
	n.want(200)
	eventually(t, "the old proxy ends", func() bool { return !runs(first) })
}

func TestDeathIsNoticed(t *testing.T) {
	n := newNode(t)
	for _, adopted := range []bool{false, true} {
		n.sync()
		if adopted {
			n.restart(n.build)
			n.sync()
		}
		n.current.Load().kill()
		<-n.Ended()
		n.sync()
		n.want(200)
	}
}

func TestStopEndsAProxyThatWasNotAdopted(t *testing.T) {
	n := newNode(t)
	n.sync()
	pid := n.PID()
	n.websocket()
	n.restart(n.build)
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if err := n.Stop(ended); err != nil || runs(pid) {
		t.Errorf("the proxy runs: %v, error: %v", runs(pid), err)
	}
}

func TestAttachedProxyEndsWithTheAgent(t *testing.T) {
	n := newNode(t)
	n.config.Attached = true
	n.sync()
	pid := n.PID()
	n.Close()
	eventually(t, "the proxy ends", func() bool { return !runs(pid) })
}

func TestPortsOfOthers(t *testing.T) {
	n := newNode(t)
	other := must(net.Listen("tcp", n.address()))
	if got := n.sync().Problem; !strings.Contains(got, fmt.Sprintf("(process %d)", os.Getpid())) || !strings.Contains(got, "http_port") {
		t.Errorf("got %q", got)
	}
	other.Close()
	if got := must(n.Status(t.Context())).Problem; got != "" {
		t.Errorf("got %q", got)
	}
	n.want(200)
	must(n.Sync(t.Context(), n.table, nil, map[int]string{n.config.HTTPPort: `job "traefik"`}))
	if got := must(n.Status(t.Context())).Problem; !strings.Contains(got, `in use by job "traefik"`) {
		t.Errorf("got %q", got)
	}
	must(net.Listen("tcp", n.address())).Close()
	n.sync()
	n.want(200)

	old := n.address()
	n.restart(n.build)
	n.config.HTTPPort = reservePort(t)
	n.sync()
	n.want(200)
	must(net.Listen("tcp", old)).Close()
}

func TestMetrics(t *testing.T) {
	n := newNode(t)
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(n.Runner)
	scrape := func() string {
		var text strings.Builder
		for _, family := range must(registry.Gather()) {
			must(expfmt.MetricFamilyToText(&text, family))
		}
		return text.String()
	}
	if got := scrape(); got != "" {
		t.Errorf("without a proxy: %s", got)
	}
	n.sync()
	n.want(200)
	eventually(t, "the request is counted", func() bool {
		text := scrape()
		return strings.Contains(text, `steppe_ingress_requests_total{code="2xx",host="*",job="job",namespace="default",path="/"} 1`) &&
			strings.Contains(text, `steppe_ingress_request_duration_seconds_bucket{host="*",job="job",namespace="default",path="/",le="60"} 1`)
	})
}

// load sends requests that no client repeats, on kept and on new connections, until stop is called.
func (n *node) load() (answered *atomic.Int64, stop func()) {
	answered = new(atomic.Int64)
	ctx, cancel := context.WithCancel(context.Background())
	var clients sync.WaitGroup
	h2c := new(http.Protocols)
	h2c.SetUnencryptedHTTP2(true)
	url := "http://" + n.address()
	for _, transport := range []*http.Transport{{}, {}, {}, {DisableKeepAlives: true}, {Protocols: h2c}} {
		clients.Go(func() {
			defer transport.CloseIdleConnections()
			for ctx.Err() == nil {
				response, err := (&http.Client{Transport: transport}).Post(url, "text/plain", strings.NewReader("body"))
				if err != nil || response.StatusCode != 200 {
					n.t.Errorf("a request failed: %v, %v", response, err)
					return
				}
				response.Body.Close()
				answered.Add(1)
			}
		})
	}
	return answered, func() {
		cancel()
		clients.Wait()
	}
}

func TestHandoverUnderLoad(t *testing.T) {
	n := newNode(t)
	n.sync()
	pids := []int{n.PID()}
	websocket, checkWebsocket := n.websocket()
	slow := make(chan int)
	url := "http://" + n.address() + "/slow"
	go func() { slow <- must(http.Get(url)).StatusCode }()
	<-n.arrived
	answered, stop := n.load()
	defer stop()
	for i := range 10 {
		n.restart(fmt.Sprint("build ", i))
		n.sync()
		pids = append(pids, n.PID())
		before := answered.Load()
		eventually(t, "more requests are answered", func() bool { return answered.Load() > before+200 || t.Failed() })
	}
	for _, pid := range pids[1:10] {
		eventually(t, "the predecessors without a websocket end", func() bool { return !runs(pid) })
	}
	stop()
	if got := n.change(func(t *routing.Table) { t.Services = nil }).Draining; !slices.Equal(got, []string{"a-web-http"}) {
		t.Errorf("%v is draining, although the first proxy has a request", got)
	}
	n.finish <- true
	if got := <-slow; got != 200 {
		t.Errorf("the slow request got %d", got)
	}
	eventually(t, "nothing drains", func() bool { return must(n.Status(t.Context())).Draining == nil })
	checkWebsocket()
	websocket.Close()
	eventually(t, "the first proxy ends", func() bool { return !runs(pids[0]) })
}

func TestOnlyChangesAreSent(t *testing.T) {
	a, b, c := &routing.Entry{Host: "a"}, &routing.Entry{Host: "b"}, &routing.Entry{Host: "c"}
	kept := &routing.Service{}
	var agent sent
	first := agent.update(&routing.Table{
		Entries: []*routing.Entry{a, b}, Services: map[string]*routing.Service{"kept": kept, "gone": {}}, Redirecting: map[string]bool{"b": true},
	}, nil)
	second := agent.update(&routing.Table{Entries: []*routing.Entry{c, b}, Services: map[string]*routing.Service{"kept": kept}},
		&routing.Changes{Added: []*routing.Entry{c}, Removed: []*routing.Entry{a}, Services: []string{"gone"}})
	if len(second.Entries.Set) != 1 || len(second.Services.Set) != 0 {
		t.Errorf("got %+v", second)
	}
	proxy := received{entries: map[int]*routing.Entry{7: {Host: "stale"}}}
	proxy.apply(first)
	got, changes := proxy.apply(second)
	if !slices.Equal(got.Entries, []*routing.Entry{b, c}) || len(got.Services) != 1 || !got.Redirecting["b"] {
		t.Errorf("got %+v", got)
	}
	if !slices.Equal(changes.Removed, []*routing.Entry{a}) || !slices.Equal(changes.Services, []string{"gone"}) {
		t.Errorf("got %+v", changes)
	}
}
