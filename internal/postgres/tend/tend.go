// Package tend looks after one PostgreSQL server from outside its container. It keeps one connection, over which it learns whether the
// server can write and, for a member of a pair, how the replication stands. It also carries out the orders of package failover.
//
// A node tends its own servers.
//
// Contract and invariants:
//
//   - A question is never given up because it is slow. Report says at once how long it has waited.
//   - An idle server writes no log for it.
//   - The server belongs to a tenant, so every answer is bounded.
//
// Example:
//
//	server := tend.New(cfg)
//	go server.Run(ctx)
//	report := server.Report()
package tend

import (
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/replica/failover"
)

const (
	// pairPause and singlePause lie between two questions to a server.
	pairPause   = 250 * time.Millisecond
	singlePause = 2 * time.Second
	// portPause and refusalPause lie between two attempts to connect.
	portPause    = 100 * time.Millisecond
	refusalPause = 5 * time.Second
	// inspectPause lies between two looks into the container of a member whose server does not run.
	inspectPause = time.Second
	// watchPause is the longest time between two reports of Watch.
	watchPause = 500 * time.Millisecond

	// A server whose answer takes slowLimit counts as slow for slowFor. After hungLimit, it cannot write.
	slowLimit = 3 * time.Second
	slowFor   = 30 * time.Second
	hungLimit = 10 * time.Second
)

// Dial opens a connection to a server.
type Dial func(context.Context) (net.Conn, error)

// Config says how a server is reached.
type Config struct {
	// Run runs a command in its container, and returns the output.
	Run func(ctx context.Context, command []string, input []byte) ([]byte, error)
	// Port reaches it on its loopback address. Socket, which may be nil, is tried first, because it usually needs no password.
	Port, Socket Dial
	// Password returns the superuser's.
	Password func(context.Context) (string, error)
	// Free, which may be nil, returns the bytes that the server can still use on its disk.
	Free func() (int64, error)
	// Hook admits the superuser on the socket, and sets the passwords. It may be nil.
	Hook *model.TaskHook
	// Paired is set for a member of a pair.
	Paired bool
}

// Server is a tended server. Its methods are safe for concurrent use.
type Server struct {
	cfg Config
	// ordered ends a pause, because an order may have changed something.
	ordered chan struct{}
	// major is the server's version, or 0 before the first login. mustStop is set by an order to stop.
	major    atomic.Int32
	mustStop atomic.Bool

	mu     sync.Mutex
	report failover.Report
	// asked is when the question was put that report answers. waiting is that time for an open question, and otherwise zero.
	asked, waiting time.Time
	slowUntil      time.Time
	// changed is closed and replaced when report has news that should not wait.
	changed chan struct{}
}

// New returns a Server that knows nothing until Run is called.
func New(cfg Config) *Server {
	return &Server{cfg: cfg, ordered: make(chan struct{}, 1), asked: time.Now(), changed: make(chan struct{})}
}

// Run tends the server until ctx ends.
func (s *Server) Run(ctx context.Context) {
	var member failover.Report
	var inspected time.Time
	var repaired string // the token of the start for which the hook has run
	for wasRefused := false; ctx.Err() == nil; {
		conn, err := s.connect(ctx)
		if s.cfg.Paired && (conn != nil || time.Since(inspected) >= inspectPause) {
			member, inspected = s.inspect(ctx), time.Now()
		}
		if conn != nil {
			if !s.cfg.Paired || member.State == failover.Starting { // a report without the member's token and data would be wrong
				err = s.follow(ctx, conn, member)
			}
			hangUp(conn)
		}
		isLockedOut := wasRefused && isRefusal(err) // one refusal may come from a restore that renames the database
		wasRefused = isRefusal(err)
		report, pause := member, portPause
		switch {
		case isLockedOut:
			report.Health, report.Cause, pause = failover.CannotLogIn, causeOf(err), refusalPause
		case codeOf(err) != "": // each attempt is a line in the server's log
			pause = pairPause
		}
		s.publish(report, inspected)
		// A single server's node runs the hook at its start. In a pair that waits for a report, which needs the login.
		if isLockedOut && repaired != member.Token {
			repaired = member.Token
			_ = s.runHook(ctx) // a standby cannot set passwords, but is admitted on its socket before that fails
		} else if s.pause(ctx, pause) {
			inspected = time.Time{}
		}
	}
}

// pause reports whether an order has ended it.
func (s *Server) pause(ctx context.Context, d time.Duration) (ordered bool) {
	select {
	case <-s.ordered:
		return true
	case <-time.After(d):
	case <-ctx.Done():
	}
	return false
}

// follow asks the server until the connection fails. member is what its container has said.
func (s *Server) follow(ctx context.Context, conn *pgconn.PgConn, member failover.Report) error {
	pause := singlePause
	if s.cfg.Paired {
		pause = pairPause
	}
	if err := s.prepare(ctx, conn); err != nil {
		return err
	}
	var writes prober
	for {
		asked := s.beginQuestion()
		r, err := s.ask(ctx, conn, member)
		if err != nil {
			return err
		}
		s.judge(&r, writes.failure)
		s.publish(r, asked)
		if writes.isDue(r.Position, asked) {
			s.beginQuestion()
			if err := writes.probe(ctx, conn); err != nil {
				return err
			}
			s.judge(&r, writes.failure)
			s.publish(r, asked)
		}
		s.pause(ctx, pause)
	}
}

func (s *Server) beginQuestion() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiting = time.Now()
	return s.waiting
}

// publish ends the open question.
func (s *Server) publish(r failover.Report, asked time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.waiting.IsZero() && time.Since(s.waiting) >= slowLimit {
		s.slowUntil = time.Now().Add(slowFor)
	}
	if IsNews(s.report, r) {
		close(s.changed)
		s.changed = make(chan struct{})
	}
	s.report, s.asked, s.waiting = r, asked, time.Time{}
}

// IsNews reports whether two reports differ in more than their positions and times.
func IsNews(before, after failover.Report) bool {
	steady := func(r failover.Report) failover.Report {
		r.Age, r.Quiet, r.Position, r.Confirmed = 0, 0, 0, min(r.Confirmed, 1)
		return r
	}
	return steady(before) != steady(after)
}

// Report returns what is known now.
func (s *Server) Report() failover.Report {
	r, _ := s.latest()
	return r
}

func (s *Server) latest() (r failover.Report, changed <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r = s.report
	r.Age = time.Since(s.asked)
	var waited time.Duration
	if !s.waiting.IsZero() {
		waited = time.Since(s.waiting)
	}
	switch {
	case r.Health != failover.Writes:
	case waited >= hungLimit:
		r.Health, r.Cause = failover.CannotWrite, fmt.Sprintf("it has not finished a write within %v, as on a disk that hangs", hungLimit)
	case waited >= slowLimit || time.Now().Before(s.slowUntil):
		r.Health, r.Cause = failover.Slow, fmt.Sprintf("an answer has taken more than %v", slowLimit)
	}
	return r, s.changed
}

// Watch passes reports on until ctx ends or use fails.
func (s *Server) Watch(ctx context.Context, use func(failover.Report) error) error {
	for {
		r, changed := s.latest()
		if err := use(r); err != nil {
			return err
		}
		select {
		case <-changed:
		case <-time.After(watchPause):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (s *Server) noteOrder() { wake.Signal(s.ordered) }

// line makes a text from a tenant's server fit for a report.
func line(text string) string { return alert.Line(text, alert.MaxText/2) }
