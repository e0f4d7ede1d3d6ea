package timeline

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/backup"
	"github.com/steppe-project/steppe/model/rotation"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/tenancy"
	"github.com/steppe-project/steppe/model/timeline"
)

var root = &acl.Principal{Management: true}

// world derives events from the writes to a real store, a second apart, and is their History.
type world struct {
	t      *testing.T
	store  *state.Store
	feed   *state.Subscription
	now    time.Time
	events []timeline.Event
	told   int64
}

func newWorld(t *testing.T) *world {
	w := &world{t: t, store: state.New(), now: time.Unix(1e9, 0)}
	_, w.feed = w.store.Subscribe()
	t.Cleanup(w.feed.Close)
	return w
}

func (w *world) Events(_ context.Context, from, to int64, visit func(*timeline.Event) bool) ([]timeline.Gap, error) {
	for _, e := range w.events {
		if from <= e.Time && e.Time <= to && !visit(&e) {
			break
		}
	}
	return nil, nil
}

func (w *world) Note(e timeline.Event) { w.events = append(w.events, e) }

func (w *world) write(author string, change func(x *state.Txn)) {
	x := w.store.Begin(w.store.Snapshot().Index() + 1)
	change(x)
	x.Publish()
	changes, err := w.feed.Next(w.t.Context())
	if err != nil {
		w.t.Fatal(err)
	}
	w.now = w.now.Add(time.Second)
	w.events = append(w.events, Derive(w.store.Snapshot(), changes, state.Origin{Time: w.now.UnixNano(), Author: author}, w.told)...)
}

func (w *world) put(author string, row any) { w.write(author, func(x *state.Txn) { x.Put(row) }) }

func (w *world) handlers() *Handlers {
	return &Handlers{Store: w.store, History: w, Now: func() time.Time { return w.now }, Logger: slog.New(slog.DiscardHandler)}
}

func (w *world) ask(who *acl.Principal, namespace string, q timeline.Query) (*timeline.Timeline, error) {
	return w.handlers().read(rpc.WithPrincipal(w.t.Context(), who), &msg.TimelineQuery{QueryOptions: msg.QueryOptions{Namespace: namespace}, Query: q})
}

// tells checks all lines of a timeline.
func (w *world) tells(who *acl.Principal, namespace string, q timeline.Query, want ...string) {
	w.t.Helper()
	out, err := w.ask(who, namespace, q)
	if err != nil {
		w.t.Fatal(err)
	}
	got := seq.Map(out.Events, func(e timeline.Event) string {
		text := strings.TrimPrefix(e.Author+": ", ": ") + e.Subject + " " + e.Text
		if e.Count > 0 {
			text += fmt.Sprintf(" x%d", e.Count)
		}
		return strings.TrimSuffix(text+" | "+e.Output, " | ")
	})
	if !slices.Equal(got, want) {
		w.t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func newJob(namespace, id string) *model.Job {
	task := &model.Task{Name: "t", Config: map[string]any{"image": "shop:1.4"}, Resources: &model.Resources{MemoryMB: 32}}
	return &model.Job{Namespace: namespace, ID: id, TaskGroups: []*model.TaskGroup{{Name: "g", Count: 1, Tasks: []*model.Task{task}}}}
}

func edited(job *model.Job, edit func(*model.Job, *model.Task)) *model.Job {
	next := job.Copy()
	next.Version++
	edit(next, next.TaskGroups[0].Tasks[0])
	return next
}

// run places an instance and starts it.
func (w *world) run(job *model.Job, index int, node string) *model.Allocation {
	a := model.Allocation{
		ID: fmt.Sprint(job.Namespace, job.ID, job.Version, index, node), Namespace: job.Namespace, JobID: job.ID, Job: job, JobVersion: job.Version,
		TaskGroup: "g", Name: model.AllocName(job.ID, "g", index), NodeID: node, NodeName: node, DesiredStatus: model.DesiredRun,
	}
	w.put("", new(a))
	a.ClientStatus, a.TaskStates = model.ClientRunning, map[string]*model.TaskState{"t": {StartedAt: w.now}}
	w.put("", &a)
	return &a
}

// crash reports an exit and the next start. Like a node, it keeps only the last events.
func (w *world) crash(a *model.Allocation, stderr string) *model.Allocation {
	next, st := *a, *a.TaskStates["t"]
	at := w.now.UnixNano()
	st.Events = append(slices.Clone(st.Events),
		&model.TaskEvent{Type: model.EventTerminated, Time: at, ExitCode: 137, Details: map[string]string{"oom_killed": "true", "stderr": stderr}},
		&model.TaskEvent{Type: model.EventRestarting, Time: at}, &model.TaskEvent{Type: model.EventStarted, Time: at})
	st.Events = st.Events[max(0, len(st.Events)-model.MaxTaskEvents):]
	next.TaskStates = map[string]*model.TaskState{"t": &st}
	w.put("", &next)
	return &next
}

func (w *world) node(name, status string) {
	w.put("", &model.Node{ID: name, Name: name, Status: status})
}

func TestStoryOfAPurgedApp(t *testing.T) {
	w := newWorld(t)
	w.node("w1", model.NodeStatusReady)
	w.node("w2", model.NodeStatusReady)
	job := newJob("default", "shop")
	w.put("ann", job)
	job = edited(job, func(_ *model.Job, task *model.Task) {
		task.Config["image"], task.Config["args"], task.Env = "shop:1.5", []any{"-password=hush"}, map[string]string{"KEY": "hush"}
		task.Templates = []*model.Template{{DestPath: "a", EmbeddedTmpl: "hush"}}
	})
	w.put("ci", job)
	a := w.run(job, 0, "w1")
	for i := range 20 {
		a = w.crash(a, fmt.Sprint("line ", i))
	}
	job = edited(job, func(_ *model.Job, task *model.Task) { task.Resources.MemoryMB = 64 })
	w.put("ann", job)
	w.crash(a, "again")
	w.node("w2", model.NodeStatusDown)
	w.node("w1", model.NodeStatusDown)
	w.node("w1", model.NodeStatusReady)
	job = edited(job, func(j *model.Job, _ *model.Task) { j.TaskGroups[0].Count = 3 })
	w.put("", job)
	job = edited(job, func(j *model.Job, _ *model.Task) { j.Stop = true })
	w.put("bob", job)
	job = edited(job, func(j *model.Job, _ *model.Task) { j.Stop = false })
	w.put("bob", job)
	w.write("bob", func(x *state.Txn) { x.Delete(job) })

	w.tells(root, "default", timeline.Query{App: "shop"},
		"ann: job shop was created with image shop:1.4",
		"ci: job shop changed to version 1: env KEY, args, image shop:1.4 -> shop:1.5, template",
		"shop[0] on w1 started with version 1",
		"shop[0] on w1 ran out of memory x20 | line 19",
		"ann: job shop changed to version 2: memory 32 -> 64",
		"shop[0] on w1 ran out of memory | again",
		"node w1 went down",
		"node w1 came back",
		"job shop scaled from 1 to 3",
		"bob: job shop was stopped",
		"bob: job shop was started",
		"bob: job shop was purged")
	w.tells(root, "*", timeline.Query{Node: "w2"}, "node w2 joined the cluster", "node w2 went down")
	if all := fmt.Sprint(w.events); strings.Contains(all, "hush") {
		t.Errorf("a value is stored: %s", all)
	}
}

func TestLargeRolloutIsOneLine(t *testing.T) {
	w := newWorld(t)
	job := newJob("default", "web")
	w.put("ci", job)
	for i := range 1000 {
		w.run(job, i, fmt.Sprint("w", i%7))
	}
	const created = "ci: job web was created with image shop:1.4"
	w.tells(root, "default", timeline.Query{App: "web"}, created, "1000 instances of web on 7 nodes started with version 0 x1000")
	w.tells(root, "*", timeline.Query{}, created)
}

func TestFlappingShowsWhatCameLast(t *testing.T) {
	w := newWorld(t)
	for _, status := range []string{model.NodeStatusReady, model.NodeStatusDown, model.NodeStatusReady, model.NodeStatusDown} {
		w.node("w1", status)
	}
	w.tells(root, "*", timeline.Query{}, "node w1 joined the cluster", "node w1 went down", "node w1 came back", "node w1 went down")
	for range 50 {
		w.node("w1", model.NodeStatusReady)
		w.node("w1", model.NodeStatusDown)
	}
	w.tells(root, "*", timeline.Query{}, "node w1 joined the cluster", "node w1 went down", "node w1 came back",
		"node w1 went down x51", "node w1 came back x50")
}

func TestCutKeepsWhatGoesOn(t *testing.T) {
	w := newWorld(t)
	job := newJob("default", "loop")
	a := w.run(job, 0, "w1")
	for i := range 500 {
		w.put("ci", newJob("default", fmt.Sprint("job", i)))
		a = w.crash(a, "")
	}
	q := timeline.Query{Range: timeline.Range{Limit: 2}}
	w.tells(root, "*", q, "loop[0] on w1 ran out of memory x500", "ci: job job499 was created with image shop:1.4")
	if out, _ := w.ask(root, "*", q); out.CutAt != w.now.Add(-3*time.Second).UnixNano() {
		t.Errorf("it is cut at %d, and now is %d", out.CutAt, w.now.UnixNano())
	}
}

func TestEventsOfTheCluster(t *testing.T) {
	w := newWorld(t)
	for _, row := range []any{
		&apps.Record{Bytes: 1, Release: apps.Release{Namespace: "default", App: "shop", Number: 3, Status: apps.Starting, Author: "ann", Restores: 1}},
		&apps.Record{Bytes: 1, Release: apps.Release{Namespace: "default", App: "shop", Number: 3, Status: apps.Failed, Failure: "exit code 1, stderr: boom"}},
		&backup.Config{}, &backup.Config{Saving: backup.Activity{Ended: 1, Problem: "no bucket"}},
		&backup.Volume{ID: "v", Namespace: "default", Name: "data", Restore: &backup.Restore{Phase: backup.Restored}},
		&routing.Certificate{Host: "shop.test", Issuer: "R3", NotAfter: 1, Key: "hush"},
		&rotation.Rotation{What: rotation.Gossip, Steps: []string{rotation.UseGossip}}, &rotation.Rotation{What: rotation.Gossip},
		&alert.Alert{ID: "a", Kind: alert.DiskFull, Subject: "server s1", Cause: "1 % is free"},
		&alert.Alert{ID: "a", Kind: alert.DiskFull, Subject: "server s1", EndedAt: 1},
	} {
		w.put("", row)
	}
	w.put("ann", &acl.Token{AccessorID: "a", Name: "ci", SecretID: "hush", Digest: "hush"})
	w.tells(root, "*", timeline.Query{},
		"ann: release 3 of shop began, to roll back to release 1",
		"release 3 of shop failed: exit code 1 | boom",
		"the configuration of backups was created",
		"a backup failed: no bucket",
		"volume data was restored from the backup of 1970-01-01 00:00 UTC",
		"the certificate of shop.test was issued by R3, valid until 1970-01-01",
		"the rotation of keys (gossip) began",
		"the rotation of keys (gossip) ended",
		"alert disk_full for server s1 began: 1 % is free",
		"alert disk_full for server s1 ended",
		"ann: token ci was created")
}

func TestPermissions(t *testing.T) {
	w := newWorld(t)
	w.put("former team", newJob("mine", "old"))
	w.put("root", &tenancy.Namespace{Name: "mine", CreateIndex: w.store.Snapshot().Index() + 1})
	w.node("w1", model.NodeStatusReady)
	w.crash(w.run(newJob("mine", "web"), 0, "w1"), "my line")
	w.crash(w.run(newJob("theirs", "secret"), 0, "w1"), "their line")
	w.put("ann", &model.SealedVariable{Variable: model.Variable{Namespace: "mine", Path: "nomad/jobs/web"}})
	w.node("w1", model.NodeStatusDown)
	w.Note(timeline.Event{Time: w.now.UnixNano(), Kind: timeline.Server, Subject: "server s1", Text: "became the leader"})

	rule := func(resource acl.Resource, name string, c acl.Capability) acl.Rule {
		return acl.Rule{Resource: resource, Name: name, Capabilities: []acl.Capability{c}}
	}
	with := func(rules ...acl.Rule) *acl.Principal { return &acl.Principal{Kind: acl.KindToken, Rules: rules} }
	jobs, logs, nodes := rule(acl.Namespace, "mine", acl.ReadJob), rule(acl.Namespace, "mine", acl.ReadLogs), rule(acl.Node, "", acl.Read)
	const crash = "web[0] on w1 ran out of memory"
	w.tells(with(jobs), "*", timeline.Query{}, crash)
	w.tells(with(jobs, logs), "*", timeline.Query{}, crash+" | my line")
	w.tells(with(jobs, rule(acl.Namespace, "theirs", acl.ReadJob)), "*", timeline.Query{}, crash) // no such namespace exists any more
	w.tells(with(nodes), "*", timeline.Query{Node: "w1"}, "node w1 joined the cluster", "node w1 went down")
	w.tells(with(jobs, nodes), "mine", timeline.Query{App: "web"}, "web[0] on w1 started with version 0", crash, "node w1 went down")
	w.tells(with(rule(acl.Operator, "", acl.Read)), "*", timeline.Query{}, "server s1 became the leader")
	if out, _ := w.ask(with(nodes), "*", timeline.Query{}); strings.Contains(fmt.Sprint(out), "secret") {
		t.Errorf("a node's event names another team's app: %v", out)
	}
	for _, c := range []struct {
		who       *acl.Principal
		namespace string
		q         timeline.Query
		code      model.Code
		says      string
	}{
		{with(), "*", timeline.Query{}, model.CodeDenied, "read-job"},
		{with(jobs, nodes), "theirs", timeline.Query{App: "secret"}, model.CodeDenied, "read-job"},
		{with(jobs), "mine", timeline.Query{Node: "w1"}, model.CodeDenied, "node:read"},
		{with(jobs), "mine", timeline.Query{App: "secret"}, model.CodeNotFound, "web"},
		{root, "*", timeline.Query{Node: "w9"}, model.CodeNotFound, "choose from: w1"},
		{root, "*", timeline.Query{Kinds: []string{"crashes"}}, model.CodeInvalid, "crash, move"},
		{root, "*", timeline.Query{Range: timeline.Range{Since: 2, Until: 1}}, model.CodeInvalid, "later than"},
		{root, "*", timeline.Query{Range: timeline.Range{Limit: -1}}, model.CodeInvalid, "limit"},
	} {
		if _, err := w.ask(c.who, c.namespace, c.q); model.CodeOf(err) != c.code || !strings.Contains(fmt.Sprint(err), c.says) {
			t.Errorf("%+v in %s: %v", c.q, c.namespace, err)
		}
	}
}

func TestServerEvents(t *testing.T) {
	var before []Server
	var got []string
	for _, now := range [][]Server{
		{{ID: "1", Name: "s1", Self: true}, {ID: "2", Name: "s2", Build: "1"}},
		{{ID: "1", Name: "s1", Self: true}, {ID: "2", Name: "s2", Build: "1", Down: true}, {ID: "3", Name: "s3"}},
		{{ID: "1", Name: "s1", Self: true}, {ID: "2", Name: "s2", Build: "2"}},
	} {
		got = append(got, seq.Map(serverEvents(before, now), func(e timeline.Event) string { return e.Node + " " + e.Text })...)
		before = now
	}
	want := []string{"s1 became the leader", "s2 went down", "s3 joined the cluster", "s2 went from Steppe 1 to 2", "s3 " + serverRemoved}
	if !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
}

func TestAuditMergesServers(t *testing.T) {
	server := func(name string, err error, times ...int64) Server {
		srv := rpc.NewServer(rpc.Config{})
		rpc.Handle(srv, msg.AuditRead, func(context.Context, *timeline.AuditQuery) (*timeline.Audit, error) {
			return &timeline.Audit{Records: seq.Map(times, func(at int64) timeline.Record { return timeline.Record{Time: at} })}, err
		})
		return Server{Name: name, Caller: srv.Caller()}
	}
	w := newWorld(t)
	w.Note(timeline.Event{Time: 5, Kind: timeline.Server, Node: "s0", Object: "gone", Text: serverRemoved})
	h := w.handlers()
	h.Servers = func() []Server {
		return []Server{server("s1", nil, 1, 4), server("s2", nil, 2, 3), server("s3", errors.New("no route")), {Name: "s4", Down: true}}
	}
	out, err := h.audit(t.Context(), &msg.AuditQuery{Query: timeline.AuditQuery{Range: timeline.Range{Since: 1, Limit: 3}}})
	if err != nil {
		t.Fatal(err)
	}
	records := seq.Map(out.Records, func(r timeline.Record) string { return fmt.Sprint(r.Time, r.Server) })
	missing := seq.Map(out.Missing, func(m timeline.Missing) string { return m.Server })
	if !slices.Equal(records, []string{"2s2", "3s2", "4s1"}) || out.CutAt != 1 || !slices.Equal(missing, []string{"s0", "s3", "s4"}) {
		t.Errorf("got %+v", out)
	}
}

func TestRestoreRepeatsNoCrash(t *testing.T) {
	w := newWorld(t)
	job := newJob("default", "shop")
	w.put("", job)
	saved := w.run(job, 0, "w1")
	crashed := w.crash(saved, "first")
	w.events = nil
	w.told = w.now.UnixNano()
	w.put("", saved)
	h := w.handlers()
	srv := rpc.NewServer(rpc.Config{})
	h.Register(srv)
	h.Servers = func() []Server { return []Server{{Caller: srv.Caller()}} }
	h.Restored(t.Context(), time.Unix(0, 0))
	w.put("", crashed)
	w.crash(crashed, "second")
	w.tells(root, "default", timeline.Query{App: "shop"},
		"the cluster was restored from a snapshot of 1970-01-01T00:00:00Z, which undid the changes since",
		"shop[0] on w1 ran out of memory | second")
}

func TestOutagesAreNotFolded(t *testing.T) {
	w := newWorld(t)
	job := newJob("default", "shop")
	for i, node := range []string{"w1", "w2", "w2"} {
		lost := *w.run(job, i, node)
		lost.ClientStatus = model.ClientLost
		w.put("", &lost)
	}
	w.tells(root, "default", timeline.Query{}, "shop[0] on w1 "+wentDown, "2 instances of shop on w2 "+wentDown+" x2")
	if got := serverEvents(nil, []Server{{Name: "s1", Down: true}}); len(got) != 1 || !got[0].Problem {
		t.Errorf("a new leader tells %+v of the old one, want that it is down", got)
	}
}
