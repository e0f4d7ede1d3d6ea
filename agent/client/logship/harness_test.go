package logship

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

var quick = timing{
	poll: 2 * time.Millisecond, pause: 10 * time.Millisecond, save: time.Hour, stall: time.Hour, settle: 20 * time.Millisecond,
	httpTimeout: time.Minute, syslogTimeout: time.Minute,
}

// node stands for a node with its tasks' files.
type node struct {
	t        *testing.T
	dir      string
	receiver Receiver
	podDir   string
	timing   timing

	mu    sync.Mutex
	tasks []Task
	log   bytes.Buffer
}

func newNode(t *testing.T, ship string) *node {
	u, err := url.Parse(ship)
	must(t, err)
	return &node{t: t, dir: t.TempDir(), receiver: Receiver{URL: u}, timing: quick}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Write takes the shipper's log.
func (n *node) Write(p []byte) (int, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.log.Write(p)
}

func (n *node) logged() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.log.String()
}

func (n *node) path(job, file string) string { return filepath.Join(n.dir, job, "alloc/logs/t."+file) }

// write appends to a log file, such as stdout.0, of the only task of a job. It adds the task if it is new.
func (n *node) write(job, file, data string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	must(n.t, os.MkdirAll(filepath.Dir(n.path(job, file)), 0o755))
	f, err := os.OpenFile(n.path(job, file), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	must(n.t, err)
	_, err = f.WriteString(data)
	must(n.t, err)
	must(n.t, f.Close())
	if !slices.ContainsFunc(n.tasks, func(t Task) bool { return t.Job == job }) {
		n.tasks = append(n.tasks, Task{
			Namespace: "ns", Job: job, Group: "g", Name: "t", Alloc: "id-" + job, Dir: filepath.Join(n.dir, job), FileBytes: 100,
			Pod: job + "-0", PodUID: "uid", Container: "t",
		})
	}
}

// change edits the list of tasks.
func (n *node) change(edit func([]Task) []Task) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.tasks = edit(n.tasks)
}

// start runs a shipper until stop is called or the test ends.
func (n *node) start() (s *Shipper, stop func()) {
	s, err := newShipper(Config{
		Receiver: n.receiver, PodDir: n.podDir, Node: "n1", NodeID: "id", File: filepath.Join(n.dir, "offsets"),
		ProblemChanged: func() {}, Logger: slog.New(slog.NewTextHandler(n, nil)),
		Tasks: func() []Task {
			n.mu.Lock()
			defer n.mu.Unlock()
			return slices.Clone(n.tasks)
		},
	}, n.timing)
	must(n.t, err)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error)
	go func() { done <- s.Run(ctx) }()
	stop = sync.OnceFunc(func() {
		cancel()
		must(n.t, <-done)
	})
	n.t.Cleanup(stop)
	return s, stop
}

func (n *node) await(what string, done func() bool) {
	n.t.Helper()
	for deadline := time.Now().Add(30 * time.Second); !done(); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			n.t.Fatalf("timed out until %s; log:\n%s", what, n.logged())
		}
	}
}

func (n *node) awaitShipped(s *Shipper, lines int64) {
	n.t.Helper()
	n.await(fmt.Sprint(lines, " lines are confirmed"), func() bool { return s.shipped.Load() == lines })
}

func (n *node) awaitProblem(s *Shipper, words string) {
	n.t.Helper()
	n.await("the problem says "+words, func() bool { return strings.Contains(s.Status().Problem, words) })
}

// numbered returns lines of ten bytes, with the numbers from first up to but not including end.
func numbered(first, end int) string {
	var b strings.Builder
	for i := first; i < end; i++ {
		fmt.Fprintf(&b, "%09d\n", i)
	}
	return b.String()
}

// inbox collects what a receiver has stored.
type inbox struct {
	mu    sync.Mutex
	items []string
}

func (in *inbox) add(items ...string) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.items = append(in.items, items...)
}

func (in *inbox) all() []string {
	in.mu.Lock()
	defer in.mu.Unlock()
	return slices.Clone(in.items)
}

func (in *inbox) text() string { return strings.Join(in.all(), "\n") + "\n" }
