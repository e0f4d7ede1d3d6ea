package control

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/server/memlog"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
)

// historyWorld is a log with jobs that get versions, and the component that watches it.
type historyWorld struct {
	*memlog.Log
	t    *testing.T
	keep *History
}

func newHistoryWorld(t *testing.T, cfg HistoryConfig) *historyWorld {
	w := &historyWorld{Log: memlog.New(), t: t, keep: NewHistory(cfg)}
	w.keep.Reset(w.Store.Snapshot())
	return w
}

// version registers the next version of a job, of about that size, one minute later.
func (w *historyWorld) version(id string, n, size int) {
	w.t.Helper()
	j := model.NewJob(model.JobTypeService)
	j.ID = id
	j.Name = id
	j.SubmitTime = historyEpoch.Add(time.Duration(n) * time.Minute).UnixNano()
	j.Meta = map[string]string{"n": fmt.Sprint(n), "text": string(make([]byte, size))}
	g := model.NewTaskGroup(j)
	g.Name = "g"
	j.TaskGroups = append(j.TaskGroups, g)
	w.Must(&fsm.RegisterJob{Job: j, Submission: &model.JobSubmission{Source: fmt.Sprint("text ", n)}})
	now := w.Store.Snapshot().Job("default", id)
	w.keep.Observe([]state.Change{{Table: state.TableJobVersions, After: now}})
}

// step has the component do its work at a time.
func (w *historyWorld) step(now time.Time) time.Time {
	w.t.Helper()
	cmds, wake := w.keep.Step(now, w.Store.Snapshot())
	for _, c := range cmds {
		out, err := w.Propose(w.t.Context(), c)
		if err != nil || out[0].Err != nil {
			w.t.Fatal(err, out)
		}
		if kept := out[0].Value.(*fsm.Collected).Kept; len(kept) > 0 {
			w.t.Fatalf("the state machine kept versions of %v", kept)
		}
	}
	return wake
}

func (w *historyWorld) versions(id string) (out []uint64) {
	for v := range w.Store.Snapshot().JobVersions("default", id) {
		out = append(out, v.Version)
		if w.Store.Snapshot().Submission("default", id, v.Version) == nil {
			w.t.Fatalf("version %d has lost its text", v.Version)
		}
	}
	return out
}

func (w *historyWorld) want(id string, versions ...uint64) {
	w.t.Helper()
	if got := w.versions(id); !slices.Equal(got, versions) {
		w.t.Fatalf("versions %v of %s are left, want %v", got, id, versions)
	}
	texts := 0
	for range w.Store.Snapshot().Submissions("default", id) {
		texts++
	}
	if texts != len(versions) {
		w.t.Fatalf("%d texts of %d versions", texts, len(versions))
	}
}

var historyEpoch = time.Unix(1_700_000_000, 0)

func TestByNumber(t *testing.T) {
	w := newHistoryWorld(t, HistoryConfig{Limits: model.HistoryLimits{Versions: 2}})
	for n := range 5 {
		w.version("web", n, 1)
		w.version("api", n, 1)
		w.step(historyEpoch.Add(time.Duration(n) * time.Minute))
	}
	w.want("web", 4, 3)
	w.want("api", 4, 3)
}

// TestMoreThanUsual: as many are kept as the operator wants.
func TestMoreThanUsual(t *testing.T) {
	w := newHistoryWorld(t, HistoryConfig{Limits: model.HistoryLimits{Versions: 9}})
	for n := range 12 {
		w.version("web", n, 1)
	}
	w.step(historyEpoch)
	w.want("web", 11, 10, 9, 8, 7, 6, 5, 4, 3)
}

// TestMost: the state machine keeps no more than there may be, also when no leader looks.
func TestMost(t *testing.T) {
	w := newHistoryWorld(t, HistoryConfig{})
	for n := range model.MaxKeptVersions + 5 {
		w.version("web", n, 1)
	}
	if got := len(w.versions("web")); got != model.MaxKeptVersions {
		t.Fatalf("%d versions", got)
	}
}

func TestByAge(t *testing.T) {
	w := newHistoryWorld(t, HistoryConfig{Limits: model.HistoryLimits{Versions: 9, Age: 3 * time.Minute}})
	for n := range 5 {
		w.version("web", n, 1)
	}
	wake := w.step(historyEpoch.Add(4 * time.Minute))
	w.want("web", 4, 3, 2, 1, 0) // version 0 was replaced three minutes ago
	if !wake.Equal(historyEpoch.Add(9 * time.Minute)) {
		t.Fatalf("it looks again at %v", wake)
	}
	w.step(wake)
	w.want("web", 4)
}

func TestByBytes(t *testing.T) {
	w := newHistoryWorld(t, HistoryConfig{Limits: model.HistoryLimits{Versions: 9, Bytes: 10_000}})
	for n, size := range []int{100, 100, 2000, 4000, 2000} {
		w.version("web", n, size)
	}
	w.step(historyEpoch)
	w.want("web", 4, 3)
	w.version("web", 5, 100_000) // the present one is kept, however large
	w.step(historyEpoch)
	w.want("web", 5)
}

// TestKept: a tag and the last stable version outlast all limits.
func TestKept(t *testing.T) {
	w := newHistoryWorld(t, HistoryConfig{Limits: model.HistoryLimits{Versions: 1, Age: time.Second, Bytes: 1}})
	w.version("web", 0, 1)
	w.Must(&fsm.TagVersion{Namespace: "default", ID: "web", Name: "first"})
	w.version("web", 1, 1)
	w.version("web", 2, 1)
	w.step(historyEpoch.Add(time.Hour))
	w.want("web", 2, 0)
	out, err := w.Propose(t.Context(),
		proposal.Of(
			&fsm.Collect{Versions: []model.VersionRef{{Namespace: "default", JobID: "web", Version: 0}, {Namespace: "default", JobID: "web", Version: 2}}}))
	if err != nil || len(out[0].Value.(*fsm.Collected).Kept) != 2 {
		t.Fatalf("the state machine let them go: %v %+v", err, out)
	}
	w.want("web", 2, 0)
}
