package httpapi

import (
	"container/list"
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"

	"github.com/steppe-project/steppe/internal/ratelog"
	"github.com/steppe-project/steppe/model/acl"
)

// spareFiles is how many connections over an address's limit get an error message. Further ones are
// just closed.
const spareFiles = 8

// connTable limits the connections of each client address. At the limit it closes the address's
// longest idle connection, so that idle ones lock nobody out. It refuses a new connection only if
// all are busy.
type connTable struct {
	max  int
	log  *slog.Logger
	said ratelog.Lines
	mu   sync.Mutex
	byIP map[string]*list.List // of *trackedConn; idle ones, longest idle first
	all  map[net.Conn]*trackedConn
	n    map[string]int
	// tokenOf names the token of a request; it may be nil.
	tokenOf func(*http.Request) string
}

type trackedConn struct {
	conn net.Conn
	ip   string // the client's IP, followed by the accessor of its last request's token, if any
	idle *list.Element
	over bool // over the limit: it gets an error and is closed
}

// newConnTable allows max connections for each address, or any number if max <= 0.
func newConnTable(max int, log *slog.Logger) *connTable {
	return &connTable{max: max, log: log, byIP: map[string]*list.List{}, all: map[net.Conn]*trackedConn{}, n: map[string]int{}}
}

// Observe is http.Server's ConnState hook.
func (t *connTable) Observe(c net.Conn, state http.ConnState) {
	if t.max <= 0 {
		return
	}
	if victim := t.change(c, state); victim != nil {
		_ = victim.Close()
	}
}

type connKey struct{}

// Context is http.Server's ConnContext hook. It lets a request find its connection.
func (t *connTable) Context(ctx context.Context, c net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, c)
}

// Refuse answers 429 on connections over the limit.
func (t *connTable) Refuse(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c, _ := r.Context().Value(connKey{}).(net.Conn)
		if t.max > 0 && t.tokenOf != nil {
			if victim := t.assign(c, t.tokenOf(r)+watchMark(r)); victim != nil {
				_ = victim.Close()
			}
		}
		if !t.isOver(c) {
			next.ServeHTTP(w, r)
			return
		}
		w.Header().Set("Connection", "close")
		turnAway(w, r, fmt.Sprintf("your address has %d connections to this agent, all at work, and gets no more: "+
			"end some, or raise limits.http_max_conns_per_client of the agent", t.max), http.StatusTooManyRequests)
	})
}

// A controller keeps a watch open for each kind and namespace. Watches are counted apart, against a multiple of the limit, so
// that they never keep it from writing.
const (
	watchSuffix = " watches"
	watchFactor = 10
)

func watchMark(r *http.Request) string {
	if isKubernetes(r) && r.Method == http.MethodGet && r.URL.Query().Has("watch") {
		return watchSuffix
	}
	return ""
}

func (t *connTable) limit(key string) int {
	if strings.HasSuffix(key, watchSuffix) {
		return t.max * watchFactor
	}
	return t.max
}

// assign counts a busy connection against the limit of its address and token, or of the address alone if token is
// "". Teams behind one proxy thus each get their own limit.
func (t *connTable) assign(c net.Conn, token string) (victim net.Conn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	key := strings.TrimSpace(addressOf(c) + " " + token)
	if k := t.all[c]; k == nil || k.ip == key {
		return nil
	}
	t.drop(c)
	victim = t.add(c, key)
	t.busy(c)
	return victim
}

// knownToken returns the accessor of a request's token, by which its connections are limited. It returns "" for an unknown
// token, and for a task's token: tasks are limited by address, because a job can have any number of identities.
func (s *Server) knownToken(r *http.Request) string {
	if secret := (&request{r: r}).token(); secret != "" {
		if who := s.peek(secret); who != nil && who.Kind == acl.KindToken {
			return who.ID
		}
	}
	return ""
}

// peek returns whose token a secret is, or nil if this agent does not know that without asking a server.
func (s *Server) peek(secret string) *acl.Principal {
	if g, ok := s.cfg.Guard.(interface{ Peek(string) *acl.Principal }); ok {
		return g.Peek(secret)
	}
	return nil
}

func addressOf(c net.Conn) string {
	ip, _, err := net.SplitHostPort(c.RemoteAddr().String())
	if err != nil {
		return c.RemoteAddr().String()
	}
	return ip
}

func (t *connTable) isOver(c net.Conn) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	k := t.all[c]
	return k != nil && k.over
}

func (t *connTable) busy(c net.Conn) {
	if k := t.all[c]; k != nil && k.idle != nil {
		t.byIP[k.ip].Remove(k.idle)
		k.idle = nil
	}
}

func (t *connTable) change(c net.Conn, state http.ConnState) (victim net.Conn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch state {
	case http.StateNew:
		return t.add(c, addressOf(c))
	case http.StateActive:
		t.busy(c)
	case http.StateIdle:
		if k := t.all[c]; k != nil && k.idle == nil && !k.over {
			k.idle = t.byIP[k.ip].PushBack(k)
		}
	case http.StateClosed, http.StateHijacked:
		t.drop(c)
	}
	return nil
}

func (t *connTable) add(c net.Conn, ip string) (victim net.Conn) {
	if t.byIP[ip] == nil {
		t.byIP[ip] = list.New()
	}
	if t.n[ip] >= t.limit(ip) {
		oldest := t.byIP[ip].Front()
		if oldest == nil {
			return t.refuse(c, ip)
		}
		victim = oldest.Value.(*trackedConn).conn
		t.drop(victim)
		if t.byIP[ip] == nil {
			t.byIP[ip] = list.New()
		}
	}
	k := &trackedConn{conn: c, ip: ip}
	k.idle = t.byIP[ip].PushBack(k) // a connection without a request yet counts as idle
	t.all[c] = k
	t.n[ip]++
	return victim
}

// refuse handles a connection over the limit. It keeps it open so that Refuse can answer 429. If spareFiles such
// connections are open already, it returns the connection for closing.
func (t *connTable) refuse(c net.Conn, ip string) (victim net.Conn) {
	t.said.Log(t.log, slog.LevelWarn, ip, "a connection was refused: its address has as many as it may, all at work",
		"address", ip, "limits.http_max_conns_per_client", t.max)
	if t.n[ip] >= t.limit(ip)+spareFiles {
		return c
	}
	t.all[c] = &trackedConn{conn: c, ip: ip, over: true}
	t.n[ip]++
	return nil
}

func (t *connTable) drop(c net.Conn) {
	k := t.all[c]
	if k == nil {
		return
	}
	delete(t.all, c)
	if k.idle != nil {
		t.byIP[k.ip].Remove(k.idle)
	}
	t.n[k.ip]--
	if t.n[k.ip] == 0 {
		delete(t.n, k.ip)
		delete(t.byIP, k.ip)
	}
}
