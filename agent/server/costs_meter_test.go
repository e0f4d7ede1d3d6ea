package server_test

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/steppe-project/steppe/agent/httpapi"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/fsm/state/tree"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// bystander is the machine that runs what no action is about, and emptyMachine one that runs nothing.
const bystander, emptyMachine = "crowded", "empty"

// cost is what an action and its consequences took.
type cost struct {
	requests, entries, evaluations, sentBytes int
	// reads counts the unrelated rows that were read, by the functions that read them.
	reads map[string]int
	took  time.Duration
}

// metered is a site with an HTTP API, which counts what actions cost.
type metered struct {
	*site
	routes []httpapi.Route
	client api.Config

	mu        sync.Mutex
	unrelated map[any]bool
	counted   cost
	asked     map[string]bool // the requests that were counted
	called    map[string]bool // methods with the patterns of their routes
	readers   map[[readerDepth]uintptr]string
}

func newMetered(s *site) *metered {
	m := newServed(s)
	tree.OnRead.Store(new(m.countRead))
	return m
}

// newServed does not count the rows that are read, which is a hook of the whole process.
func newServed(s *site) *metered {
	m := &metered{site: s, called: map[string]bool{}, readers: map[[readerDepth]uintptr]string{}}
	c := s.leader()
	web := httpapi.New(httpapi.Config{
		Servers: c.call, Agent: serverAlone{c: c}, Region: model.DefaultRegion, Kubernetes: c.front,
		Gatherer: prometheus.NewRegistry(), Logger: slog.New(slog.DiscardHandler),
	})
	m.routes = web.Routes()
	for _, route := range m.routes {
		for method := range route.Methods {
			m.noteCalls(route, method)
		}
	}
	listener := &pipes{conns: make(chan net.Conn), closed: make(chan struct{})}
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		m.countRequest(r)
		// Commands ask for the outlook only to warn. It is about all apps, and has a budget of its own.
		if r.URL.Path == "/v1/whatif/losses" && r.UserAgent() != ownAgent {
			http.NotFound(w, r)
			return
		}
		web.Handler().ServeHTTP(w, r)
	})}
	go server.Serve(listener)
	s.t.Cleanup(func() { server.Close() })
	m.client = api.Config{Address: "http://server.test", Dial: listener.dial}
	return m
}

// countRequest counts a repeated request once, because how often a command asks while it waits depends on the order of goroutines.
func (m *metered) countRequest(r *http.Request) {
	query := r.URL.Query()
	query.Del("index")
	m.mu.Lock()
	defer m.mu.Unlock()
	seq.Put(&m.asked, r.Method+" "+r.URL.Path+"?"+query.Encode(), true)
	m.counted.requests = len(m.asked)
}

// pipes is a listener in memory. Unlike those of the bubble's network, its connections have the exact deadlines that net/http needs.
type pipes struct {
	conns  chan net.Conn
	closed chan struct{}
}

func (p *pipes) dial(context.Context, string, string) (net.Conn, error) {
	near, far := net.Pipe()
	select {
	case p.conns <- far:
		return near, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

func (p *pipes) Accept() (net.Conn, error) {
	select {
	case conn := <-p.conns:
		return conn, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

func (p *pipes) Close() error {
	close(p.closed)
	return nil
}

func (p *pipes) Addr() net.Addr { return &net.TCPAddr{} }

func (m *metered) noteCalls(route httpapi.Route, method string) {
	route.Methods[method] = noting(route.Methods[method], func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.called[strings.Replace(method, http.MethodPost, http.MethodPut, 1)+" "+route.Path] = true
	})
}

// noting is generic because the type of a handler's argument is private.
func noting[Request any](handler func(Request) (any, error), note func()) func(Request) (any, error) {
	return func(r Request) (any, error) {
		note()
		return handler(r)
	}
}

// serverAlone answers for the agent around a server.
type serverAlone struct {
	httpapi.Agent
	c *cluster
}

func (serverAlone) Self() map[string]any { return map[string]any{} }

func (serverAlone) Members() []*msg.Member { return nil }

func (serverAlone) Health() map[string]httpapi.Health { return nil }

func (a serverAlone) Servers() []string { return []string{a.c.addr} }

// markUnrelated takes the rows that were added since an earlier state as those that no action is about.
func (m *metered) markUnrelated(since *state.Snapshot) {
	unrelated, before := map[any]bool{}, since.Dump()
	for table, rows := range m.state().Dump() {
		for key, row := range rows {
			if before[table][key] == nil {
				unrelated[row] = true
			}
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.unrelated = unrelated
}

// readerDepth is how far up the stack the reader of a row is looked for.
const readerDepth = 24

func (m *metered) countRead(row any) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.unrelated[row] {
		return
	}
	var stack [readerDepth]uintptr
	runtime.Callers(2, stack[:])
	reader, known := m.readers[stack]
	if !known {
		reader = readerOf(stack[:])
		m.readers[stack] = reader
	}
	if reader != "" {
		seq.Put(&m.counted.reads, reader, m.counted.reads[reader]+1)
	}
}

// readerOf names the two innermost functions of a stack that are outside of the state and of libraries. It returns "" for the test's own reads.
func readerOf(stack []uintptr) string {
	var names []string
	for frames := runtime.CallersFrames(stack); len(names) < 2; {
		frame, more := frames.Next()
		_, file, ours := strings.Cut(frame.File, "steppe/steppe/")
		if !ours {
			_, file, ours = strings.Cut(frame.File, "steppe-project/steppe/")
		}
		switch {
		case strings.HasSuffix(file, "_test.go") && len(names) == 0:
			return ""
		case ours && !strings.HasPrefix(file, "fsm/state/") && !strings.HasPrefix(file, "internal/"):
			names = append(names, fmt.Sprintf("%s:%d", file, frame.Line))
		}
		if !more {
			break
		}
	}
	return strings.Join(names, " < ")
}

// quietTime is how long the log must stand still before the consequences of a write count as over.
const quietTime = 3 * time.Second

// measure returns what an action costs, with its consequences.
func (m *metered) measure(action func()) cost {
	before, began := m.state(), time.Now()
	sent := m.machines[bystander].receivedBytes.Load()
	m.mu.Lock()
	m.counted, m.asked = cost{}, nil
	m.mu.Unlock()
	action()
	synctest.Wait()
	for index := before.Index(); m.state().Index() > index && time.Since(began) < time.Minute; time.Sleep(quietTime) {
		index = m.state().Index()
	}
	m.mu.Lock()
	c := m.counted
	m.counted = cost{}
	m.mu.Unlock()
	for e := range m.state().Evals(state.Range{Reverse: true}) {
		if e.CreateIndex <= before.Index() {
			break
		}
		c.evaluations++
	}
	c.entries, c.took = int(m.state().Index()-before.Index()), time.Since(began)
	c.sentBytes = int(m.machines[bystander].receivedBytes.Load() - sent)
	return c
}

// commandOf returns the command that a line's first words name, and its arguments.
func commandOf(words []string) (*base.Command, []string) {
	all := command.Tree()
	for n := len(words); n > 0; n-- {
		if c := seq.Find(slices.Values(all), func(c *base.Command) bool { return c.Name == strings.Join(words[:n], " ") }); c != nil {
			return c, words[n:]
		}
	}
	return nil, nil
}

// steppe runs a command, and returns an error with its output if it fails.
func (m *metered) steppe(words ...string) error {
	c, args := commandOf(words)
	var out lockedText
	if code := c.RunWith(m.client, args, strings.NewReader("secret\n"), io.Discard, &out); code != 0 {
		return fmt.Errorf("exit code %d: %s", code, &out.text)
	}
	return nil
}

type lockedText struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *lockedText) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

// ownAgent marks the requests that no command makes.
const ownAgent = "test"

// request reads an answer to its end, or for ten seconds if it is a stream that has none.
func (m *metered) request(method, target, body string) error {
	ctx, cancel := context.WithTimeout(m.ctx, 10*time.Second)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, method, m.client.Address+target, strings.NewReader(body))
	if err != nil {
		return err
	}
	r.Header.Set("User-Agent", ownAgent)
	r.Header.Set("Content-Type", cmp.Or(map[string]string{http.MethodPatch: "application/merge-patch+json"}[method], "application/json"))
	answer, err := (&http.Transport{DialContext: m.client.Dial, DisableKeepAlives: true}).RoundTrip(r)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	text, _ := io.ReadAll(answer.Body)
	if answer.StatusCode >= http.StatusBadRequest {
		return fmt.Errorf("%s: %s", answer.Status, text)
	}
	return nil
}
