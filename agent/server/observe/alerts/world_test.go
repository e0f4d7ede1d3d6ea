package alerts

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/server/observe/alerts/notify"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/feature"
	"github.com/steppe-project/steppe/model/usage"
)

// world is a leader on virtual time, with a real state machine and receivers that only take notes.
type world struct {
	t        *testing.T
	store    *state.Store
	machine  *fsm.FSM
	handlers *Handlers
	resign   func()

	mu       sync.Mutex
	entries  int // proposals so far
	servers  []Server
	rates    map[usage.RouteID]usage.RouteRates
	troubles map[string]string
	noQuorum bool
	diskFull bool
	answer   map[string]func(context.Context) error // by receiver
	sent     []sending
	log      string
}

type sending struct {
	to string
	at time.Time
	*notify.Message
}

func newWorld(t *testing.T) *world {
	w := &world{t: t, store: state.New(), answer: map[string]func(context.Context) error{}}
	w.machine = fsm.New(w.store)
	w.put(&feature.Active{Level: feature.Newest}, newNode("home", model.NodeStatusReady))
	w.handlers = New(Config{Store: w.store, Host: w, Secrets: w, Send: w.send, Now: time.Now, Logger: slog.New(slog.NewTextHandler(w, nil))})
	w.elect()
	t.Cleanup(func() { w.resign() })
	return w
}

// elect ends the current term, and begins one that remembers nothing.
func (w *world) elect() {
	if w.resign != nil {
		w.resign()
	}
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	rules := NewRules(func() (servers []Server) {
		w.with(func() { servers = w.servers })
		return servers
	}, w.traffic, w.handlers.cfg.Logger).With(func(*state.Snapshot) (troubles map[string]string) {
		w.with(func() { troubles = w.troubles })
		return troubles
	})
	runner := loop.New(loop.Config{Source: w.store, Proposer: w, Clock: loop.SystemClock{}, Logger: w.handlers.cfg.Logger})
	wg.Go(func() { _ = runner.Run(ctx, rules) })
	wg.Go(func() { loop.RunTasks(ctx, w.handlers.cfg.Store, w.handlers.cfg.Logger, w.handlers.LeaderTask()) })
	w.resign = func() { cancel(); wg.Wait() }
}

func (w *world) traffic() (rates map[usage.RouteID]usage.RouteRates) {
	w.with(func() { rates = w.rates })
	return rates
}

// Write takes the log.
func (w *world) Write(line []byte) (int, error) {
	w.with(func() { w.log += string(line) })
	return len(line), nil
}

func (w *world) with(do func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	do()
}

func (w *world) Propose(_ context.Context, cmds ...fsm.Command) ([]fsm.Outcome, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.noQuorum || w.diskFull {
		return nil, model.Errorf(model.CodeUnavailable, "the log takes no writes")
	}
	w.entries++
	return w.machine.Apply(fsm.Entry{Index: w.store.Snapshot().Index() + 1, Time: time.Now().UnixNano(), Commands: cmds}), nil
}

func (w *world) ReadIndex(context.Context) (index uint64, err error) {
	w.with(func() {
		if w.noQuorum {
			err = model.Errorf(model.CodeNotLeader, "no quorum")
		}
	})
	return 0, err
}

func (w *world) SealReceiver(_ context.Context, r alert.Receiver) (alert.Receiver, error) {
	r.Sealed, r.URL, r.Secret = "sealed", "", ""
	return r, nil
}

func (w *world) OpenReceiver(_ context.Context, r alert.Receiver) (*alert.Receiver, error) {
	return &r, nil
}

func (w *world) send(ctx context.Context, r *alert.Receiver, m *notify.Message) error {
	var answer func(context.Context) error
	w.with(func() {
		w.sent = append(w.sent, sending{r.Name, time.Now(), m})
		answer = w.answer[r.Name]
	})
	if answer == nil {
		return nil
	}
	return answer(ctx)
}

func (w *world) write(change func(x *state.Txn)) {
	w.with(func() {
		x := w.store.Begin(w.store.Snapshot().Index() + 1)
		_ = x.Do(func() error { change(x); return nil })
		x.Publish()
	})
}

func (w *world) put(rows ...any) {
	w.write(func(x *state.Txn) {
		for _, row := range rows {
			x.Put(row)
		}
	})
}

func (w *world) remove(row any) { w.write(func(x *state.Txn) { x.Delete(row) }) }

func (w *world) receiver(r alert.Receiver) {
	r.Sealed = "sealed"
	if _, err := w.handlers.writer.Propose(w.t.Context(), "", &fsm.PutReceiver{Receiver: r}); err != nil {
		w.t.Fatal(err)
	}
}

// after lets time pass, and compares the alerts that fire with want, such as "critical crash_loop job web".
func (w *world) after(d time.Duration, want ...string) {
	w.t.Helper()
	time.Sleep(d)
	var got []string
	for a := range w.store.Snapshot().Alerts() {
		if a.Fires() {
			got = append(got, a.Severity+" "+a.Kind+" "+a.Subject)
		}
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		w.t.Fatalf("these alerts fire: %q, want %q", got, want)
	}
}

// episodes checks how many alerts there have been, and that one has this in its cause.
func (w *world) episodes(want int, cause string) {
	w.t.Helper()
	all := slices.Collect(w.store.Snapshot().Alerts())
	found := want == 0
	for _, a := range all {
		w.t.Logf("%s: %s; next: %s", a.Kind, a.Cause, a.Next)
		found = found || strings.Contains(a.Cause+"; next: "+a.Next, cause)
	}
	if len(all) != want || !found {
		w.t.Fatalf("there have been %d alerts, want %d, one of them with the cause %q", len(all), want, cause)
	}
}

func (w *world) sentTo(name string) (list []sending) {
	w.with(func() {
		list = slices.DeleteFunc(slices.Clone(w.sent), func(s sending) bool { return s.to != name })
	})
	return list
}

// told compares all that a receiver has been sent with want, such as "firing 100".
func (w *world) told(name string, want ...string) {
	w.t.Helper()
	var got []string
	for _, s := range w.sentTo(name) {
		got = append(got, fmt.Sprint(s.Status, " ", len(s.Alerts)))
	}
	if !slices.Equal(got, want) {
		w.t.Fatalf("%s was sent %q, want %q", name, got, want)
	}
}

func newJob(id, kind string, count int) *model.Job {
	return &model.Job{Namespace: "default", ID: id, Type: kind, TaskGroups: []*model.TaskGroup{{Name: "g", Count: count}}}
}

func newNode(name, status string) *model.Node {
	return &model.Node{ID: proposal.ID(name), Name: name, Status: status}
}

// newAlloc returns an allocation whose task has been through events. It runs if the last one is a start.
func newAlloc(job *model.Job, index int, events ...*model.TaskEvent) *model.Allocation {
	st := &model.TaskState{State: model.TaskPending, Events: events}
	a := &model.Allocation{
		ID: proposal.ID(job.ID, fmt.Sprint(index)), Namespace: job.Namespace, JobID: job.ID, Job: job, JobVersion: job.Version, TaskGroup: "g",
		Name: fmt.Sprintf("%s.g[%d]", job.ID, index), NodeID: proposal.ID("home"), NodeName: "n1",
		DesiredStatus: model.DesiredRun, ClientStatus: model.ClientPending,
		TaskStates: map[string]*model.TaskState{"t": st}, CreateTime: time.Now().UnixNano(),
	}
	for _, e := range events {
		st.State, a.ClientStatus = model.TaskPending, model.ClientPending
		switch e.Type {
		case model.EventStarted:
			st.State, a.ClientStatus, st.StartedAt = model.TaskRunning, model.ClientRunning, time.Unix(0, e.Time)
		case model.EventNotRestarting:
			st.State, a.ClientStatus, st.Failed = model.TaskDead, model.ClientFailed, true
		}
	}
	return a
}

func event(kind string) *model.TaskEvent {
	return &model.TaskEvent{Type: kind, Time: time.Now().UnixNano()}
}

func exited(oom bool) *model.TaskEvent {
	e := event(model.EventTerminated)
	e.ExitCode, e.Details = 1, map[string]string{"oom_killed": fmt.Sprint(oom)}
	return e
}

// crash lets the first instance fail some times, 15 seconds apart, and returns its events.
func (w *world) crash(job *model.Job, times int, oom bool) []*model.TaskEvent {
	var events []*model.TaskEvent
	for range times {
		events = append(events, event(model.EventStarted), exited(oom), event(model.EventRestarting))
		w.put(newAlloc(job, 0, events...))
		time.Sleep(15 * time.Second)
	}
	return slices.Clip(events)
}
