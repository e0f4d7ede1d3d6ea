package timekeeper

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/consensus"
)

const day = 24 * time.Hour

// server is a machine whose clock is wrong by offset, with the offsets of the other servers.
type server struct {
	*Keeper
	t            *testing.T
	path, bootID string
	now, booted  time.Time
	offset       time.Duration
	synchronized bool
	peers        map[string]time.Duration
}

func newServer(t *testing.T, peers map[string]time.Duration) *server {
	s := &server{t: t, path: filepath.Join(t.TempDir(), "clock.json"), now: time.Unix(1_800_000_000, 0), peers: peers}
	s.boot(0)
	s.want("at first", 0)
	return s
}

func (s *server) boot(after time.Duration) {
	s.now = s.now.Add(after)
	s.booted = s.now
	s.bootID += "x"
	s.start()
}

func (s *server) start() {
	wall := OpenWall(Machine{
		BootID:       s.bootID,
		Now:          func() time.Time { return s.now.Add(s.offset) },
		Uptime:       func() time.Duration { return s.now.Sub(s.booted) },
		Synchronized: func() bool { return s.synchronized },
	}, s.path)
	s.Keeper = New(Config{
		ID: "self", Wall: wall, Host: s, Logger: slog.New(slog.DiscardHandler),
		Name: func(peer consensus.Server) string { return peer.ID },
		Ask: func(_ context.Context, peer consensus.Server) (time.Time, error) {
			if peer.ID == "down" {
				return time.Time{}, errors.New("no answer")
			}
			return s.now.Add(s.peers[peer.ID]), nil
		},
	})
}

func (s *server) Now() time.Time { return s.cfg.Wall.Now() }

func (s *server) RewindClock() {}

func (s *server) Servers() ([]consensus.Server, uint64) {
	all := []consensus.Server{{ID: "self", Voter: true}}
	for id := range s.peers {
		all = append(all, consensus.Server{ID: id, Voter: true})
	}
	return all, 1
}

// want compares the clocks, and checks how far the server's time is ahead of the true one.
func (s *server) want(when string, ahead time.Duration) {
	s.t.Helper()
	if err := s.Task().Run(s.t.Context()); err != nil {
		s.t.Fatal(err)
	}
	if got := s.Now().Sub(s.now); got != ahead {
		s.t.Errorf("%s, the time is %v ahead, want %v", when, got, ahead)
	}
}

func TestASingleServerDoesNotFollowAJump(t *testing.T) {
	s := newServer(t, nil)
	s.offset = day
	s.now = s.now.Add(2 * time.Hour)
	s.want("after a jump", 0)
	if got := s.WrongBy("self"); got != day {
		t.Errorf("the clock is wrong by %v, want a day", got)
	}
	s.start()
	s.want("after a restart", 0)
	s.offset, s.synchronized = 400*day, true
	s.boot(time.Minute)
	s.want("after a boot in another year", -time.Minute)
	s.offset = 0
	s.want("with the right clock again", 0)
}

func TestASingleServerBelievesWhatIsLikely(t *testing.T) {
	s := newServer(t, nil)
	s.boot(3 * day)
	s.want("after a weekend", 0)
	if !s.InDoubt() {
		t.Error("right after a boot, tokens may be deleted")
	}
	s.offset = -2 * day
	s.boot(2 * day)
	s.offset, s.synchronized = 0, true
	s.want("once a time daemon has set a clock that had stood still", 0)
	s.boot(90 * day)
	s.want("after three months", -90*day)
	if _, err := s.reset(t.Context(), nil); err != nil {
		t.Fatal(err)
	}
	s.now = s.now.Add(time.Hour)
	s.want("at the operator's word", 0)
	if s.InDoubt() {
		t.Error("the time stays in doubt")
	}
}

func TestServersFollowTheirMajority(t *testing.T) {
	s := newServer(t, map[string]time.Duration{"a": 0, "b": 0})
	s.offset, s.synchronized = day, true
	s.boot(time.Minute)
	s.BeforeLeading(t.Context())
	if got := s.Now().Sub(s.now); got != 0 {
		t.Errorf("the server leads with a time that is %v ahead", got)
	}
	s.offset, s.peers["a"] = 0, day
	s.boot(90 * day)
	s.want("after three months", 0)
	s.offset, s.peers = day, map[string]time.Duration{"a": 0, "down": 0}
	s.want("without a majority", 0)
	if _, err := s.reset(t.Context(), nil); err == nil {
		t.Error("the time was reset without a majority")
	}
}
