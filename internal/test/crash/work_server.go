package crash

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/consensus"
	"github.com/steppe-project/steppe/agent/consensus/datadir"
	"github.com/steppe-project/steppe/fsm"
)

// Server is the workload of a single server: bootstrap, single and concurrent writes, snapshots with log
// compaction and removal of old snapshots, a restore, and restarts.
var Server = &Work{Name: "server", Run: runServer, Look: lookServer, Judge: judgeServer}

// patience is the timeout for each step of a workload.
const patience = 20 * time.Second

const (
	// largeBytes is the size of a write that spans many disk pages.
	largeBytes = 300 << 10
	// segmentBytes is a small segment size, so that the log starts a new file every few writes.
	segmentBytes = 4 << 10
)

// ledger is a state machine that lists the numbers it was given.
type ledger struct {
	mu   sync.Mutex
	have []int
}

// Apply implements consensus.Machine.
func (l *ledger) Apply(e fsm.Entry) []fsm.Outcome {
	l.mu.Lock()
	defer l.mu.Unlock()
	out := make([]fsm.Outcome, len(e.Commands))
	for i, c := range e.Commands {
		n, err := strconv.Atoi(strings.TrimRight(string(c.Body), " "))
		l.have = append(l.have, n)
		out[i] = fsm.Outcome{Index: e.Index, Err: err}
	}
	return out
}

// Snapshot implements consensus.Machine.
func (l *ledger) Snapshot() io.WriterTo {
	text, err := json.Marshal(l.list())
	if err != nil {
		panic(err) // encoding numbers cannot fail
	}
	return bytes.NewBuffer(text)
}

// Restore implements consensus.Machine.
func (l *ledger) Restore(r io.Reader) error {
	var have []int
	if err := json.NewDecoder(r).Decode(&have); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.have = have
	return nil
}

func (l *ledger) list() []int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return append([]int{}, l.have...)
}

// server is a running consensus host.
type server struct {
	*consensus.Host
	ledger *ledger
	end    context.CancelFunc
	done   chan error
	next   int // the next number to write
	mu     sync.Mutex
	say    func(string, ...any)
}

// startServer opens the log in dir and waits until the server is the leader.
func startServer(dir, backend string, say func(string, ...any)) (*server, error) {
	s := &server{ledger: &ledger{}, done: make(chan error, 1), say: say}
	var err error
	s.Host, err = consensus.Open(consensus.Config{
		ID: "s1", Addr: "alone", Dir: dir, Backend: backend, SegmentBytes: segmentBytes,
		Machine: s.ledger, Logger: slog.New(slog.NewTextHandler(os.Stderr, nil)),
		Timing: consensus.Timing{Heartbeat: 100 * time.Millisecond, Election: 100 * time.Millisecond, Lease: 100 * time.Millisecond,
			SnapshotInterval: time.Hour, TrailingEntries: 4},
	})
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	s.end = cancel
	go func() { s.done <- s.Run(ctx) }()
	return s, s.lead()
}

// lead bootstraps the cluster if necessary, and waits until s is its leader.
func (s *server) lead() error {
	for began := time.Now(); ; {
		if _, err := s.Bootstrap([]consensus.Peer{{ID: "s1", Addr: "alone", Expect: 1}}); err != nil {
			return errors.Join(err, s.stop())
		}
		l := s.Leadership()
		if l.Self {
			s.say("term %d", l.Term)
			return nil
		}
		select {
		case <-l.Changed:
		case <-time.After(50 * time.Millisecond):
		case err := <-s.done:
			s.done <- nil
			return fmt.Errorf("the server ended: %w", err)
		}
		if time.Since(began) > patience {
			return errors.Join(fmt.Errorf("no leader after %s", patience), s.stop())
		}
	}
}

func (s *server) stop() error {
	s.end()
	return <-s.done
}

// put writes several numbers concurrently.
func (s *server) put(count, size int) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	var wg sync.WaitGroup
	for range count {
		s.next++
		n := s.next
		s.say("try %d", n)
		wg.Go(func() {
			body := fmt.Sprintf("%-*d", size, n)
			_, err := s.Propose(ctx, fsm.Command{Kind: 1, Body: []byte(body)})
			s.mu.Lock()
			defer s.mu.Unlock()
			if err != nil {
				s.say("no %d %v", n, err)
				return
			}
			s.say("ok %d", n)
		})
	}
	wg.Wait()
}

// archive takes a snapshot.
func (s *server) archive() *bytes.Buffer {
	var b bytes.Buffer
	s.say("archiving")
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	if _, err := s.SaveSnapshot(ctx, &b); err != nil {
		s.say("no archive %v", err)
		return nil
	}
	s.say("archived")
	return &b
}

// openServer opens a data directory and starts the server in it. raft is the directory of the server's log.
func openServer(dir string, say func(string, ...any)) (d *datadir.Dir, raft string, s *server, err error) {
	if d, err = datadir.Open(dir); err != nil {
		return nil, "", nil, err
	}
	say("id %s", d.ID())
	if raft, err = d.Sub("server", "raft"); err != nil {
		return nil, "", nil, err
	}
	s, err = startServer(raft, "", say)
	return d, raft, s, err
}

func runServer(dir string, say func(string, ...any)) error {
	d, raft, s, err := openServer(dir, say)
	if err != nil {
		return err
	}
	for range 6 {
		s.put(1, 200)
	}
	saved := s.archive()
	s.put(8, 200)
	s.put(1, largeBytes)
	for range 2 { // so that the first snapshot is deleted and the log is compacted
		s.put(2, 200)
		s.archive()
	}
	if saved != nil {
		say("restoring")
		if _, err := s.RestoreSnapshot(context.Background(), saved); err != nil {
			say("no restore %v", err)
		} else {
			say("restored")
		}
	}
	s.put(3, 200)
	next := s.next
	if err := s.stop(); err != nil {
		return err
	}
	if s, err = startServer(raft, "", say); err != nil {
		return err
	}
	s.next = next
	s.put(2, 200)
	return errors.Join(s.stop(), d.Close())
}

func lookServer(dir string, say func(string, ...any)) error {
	_, raft, s, err := openServer(dir, say)
	if err != nil {
		return err
	}
	for _, n := range s.ledger.list() {
		say("have %d", n)
	}
	s.next = 1_000_000
	s.put(1, 200)
	s.archive()
	if err := s.stop(); err != nil {
		return err
	}
	return tellRemains(raft, say)
}

// tellRemains reports leftover files that nothing will ever use.
func tellRemains(dir string, say func(string, ...any)) error {
	return filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		name := filepath.Base(path)
		if strings.HasSuffix(name, ".tmp") || strings.HasPrefix(name, "restore-") || strings.HasSuffix(name, ".new") {
			say("remains %s", name)
		}
		return err
	})
}

// past is one acceptable state after a crash: the written numbers that must be present, and those that may be.
type past struct{ must, may map[int]bool }

func (p past) clone() past {
	c := past{map[int]bool{}, map[int]bool{}}
	for n := range p.must {
		c.must[n] = true
	}
	for n := range p.may {
		c.may[n] = true
	}
	return c
}

// fits returns an error if the numbers that were found contradict the history.
func (p past) fits(have []int) error {
	count := map[int]int{}
	for _, n := range have {
		count[n]++
		if !p.may[n] || count[n] > 1 {
			return fmt.Errorf("%d is there %d times", n, count[n])
		}
	}
	for n := range p.must {
		if count[n] == 0 {
			return fmt.Errorf("acknowledged %d is lost", n)
		}
	}
	return nil
}

// remembered is what the data must contain, according to the progress lines that a server printed.
type remembered struct {
	id     string
	term   int
	pasts  []past
	before past // the history contained in the snapshot archive
}

func remember(said []string) *remembered {
	r := &remembered{pasts: []past{{map[int]bool{}, map[int]bool{}}}}
	archives := 0
	for _, line := range said {
		verb, rest, _ := strings.Cut(line, " ")
		n, err := strconv.Atoi(rest)
		switch {
		case verb == "id":
			r.id = rest
		case verb == "term" && err == nil:
			r.term = n
		case verb == "try" && err == nil:
			for _, p := range r.pasts {
				p.may[n] = true
			}
		case verb == "ok" && err == nil:
			for _, p := range r.pasts {
				p.must[n], p.may[n] = true, true
			}
		case line == "archiving":
			archives++
			if archives == 1 {
				r.before = r.pasts[0].clone()
			}
		case line == "restoring":
			r.pasts = append(r.pasts, r.before.clone())
		case line == "restored":
			r.pasts = r.pasts[len(r.pasts)-1:]
		}
	}
	return r
}

// judgeServer checks that every acknowledged write is present exactly once, that the Raft term did not decrease, that the
// server's ID is unchanged, and that the server still works.
func judgeServer(said, seen []string) error {
	want, got := remember(said), remember(seen)
	var have []int
	for _, line := range seen {
		if rest, ok := strings.CutPrefix(line, "have "); ok {
			n, err := strconv.Atoi(rest)
			if err != nil {
				return err
			}
			have = append(have, n)
		}
		if strings.HasPrefix(line, "no ") || strings.HasPrefix(line, "remains ") {
			return fmt.Errorf("the fresh server: %s", line)
		}
	}
	if want.id != "" && want.id != got.id {
		return fmt.Errorf("the id was %s, is %s", want.id, got.id)
	}
	if got.term <= want.term {
		return fmt.Errorf("term %d was led, the next is %d", want.term, got.term)
	}
	var errs []error
	for _, p := range want.pasts {
		err := p.fits(have)
		if err == nil {
			return nil
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}
