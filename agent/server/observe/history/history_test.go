package history

import (
	"bytes"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/timelog"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/timeline"
	"github.com/steppe-project/steppe/model/trash"
)

func hour(n int) time.Time { return epoch.Add(time.Duration(n) * time.Hour) }

// play registers a job named after each hour from one up to another, at that hour.
func (w *world) play(from, to int) (entries []fsm.Entry) {
	for n := from; n < to; n++ {
		w.now = hour(n)
		entries = append(entries, w.apply(&fsm.RegisterJob{Job: newJob(fmt.Sprint(n), 0)}))
		w.Tick()
	}
	return entries
}

// wantState checks for each hour from one up to another that half an hour later its job was the newest.
func (w *world) wantState(from, to int) {
	w.Helper()
	for n := from; n < to; n++ {
		store, gap, err := w.StateAt(w.Context(), hour(n).Add(30*time.Minute).UnixNano())
		if gap != nil || err != nil {
			w.Fatalf("hour %d: %+v, %v", n, gap, err)
		}
		if snap := store.Snapshot(); snap.Job("default", fmt.Sprint(n)) == nil || snap.Job("default", fmt.Sprint(n+1)) != nil {
			w.Errorf("hour %d has the wrong jobs", n)
		}
	}
}

func (w *world) wantGap(t time.Time, reason string) {
	w.Helper()
	_, gap, err := w.StateAt(w.Context(), t.UnixNano())
	if err != nil || gap == nil || gap.Reason != reason || gap.From > t.UnixNano() || gap.To < t.UnixNano() {
		w.Errorf("at %s: got %+v, %v; want a gap because %s", t.Sub(epoch), gap, err, reason)
	}
}

// wantEvents checks the jobs of the events, given as pairs of a first hour and an end, and the reasons of the gaps.
func (w *world) wantEvents(spans []int, reasons ...string) {
	w.Helper()
	var got, want, found []string
	for span := range slices.Chunk(spans, 2) {
		for n := span[0]; n < span[1]; n++ {
			want = append(want, fmt.Sprint(n))
		}
	}
	gaps, err := w.Events(w.Context(), hour(1).UnixNano(), math.MaxInt64, func(e *timeline.Event) bool {
		got = append(got, e.Job)
		return true
	})
	for _, g := range gaps {
		found = append(found, g.Reason)
	}
	if err != nil || !slices.Equal(got, want) || !slices.Equal(found, reasons) {
		w.Errorf("got events of %v with gaps %q, %v; want %v with %q", got, found, err, want, reasons)
	}
}

// restart begins with a snapshot and the entries after it, as Raft does.
func (w *world) restart(snapshot []byte, entries []fsm.Entry) {
	w.Close()
	w.machine = fsm.New(state.New())
	w.restore(snapshot)
	w.open()
	for _, e := range entries {
		w.machine.Apply(e)
		w.Sync()
	}
}

func (w *world) files(pattern string) []string {
	names, _ := filepath.Glob(filepath.Join(w.limits.Dir, pattern))
	return names
}

func TestRestartSkipsWhatIsRecorded(t *testing.T) {
	w := newWorld(t, 30*day)
	w.play(1, 30)
	saved := w.snapshot()
	again := w.play(30, 40)
	w.Close()
	w.now = hour(40)
	again = append(again, w.apply(&fsm.RegisterJob{Job: newJob("40", 0)})) // committed while the server was down
	w.now = hour(40).Add(45 * time.Minute)
	w.restart(saved, again)
	w.play(41, 60)
	w.wantState(1, 59)
	w.wantEvents([]int{1, 60})
	w.wantGap(hour(-1), reasonBegin)
}

func TestOutageOfAllServersIsAGap(t *testing.T) {
	w := newWorld(t, 30*day)
	w.play(1, 3)
	restartBetween := func(from, to time.Time) {
		w.now = from
		w.Close()
		w.now = to
		w.restart(w.snapshot(), nil)
	}
	restartBetween(hour(5), hour(5).Add(10*time.Second))
	w.wantEvents([]int{1, 3})
	restartBetween(hour(6), hour(8))
	w.play(9, 10)
	gaps, err := w.Events(w.Context(), hour(1).UnixNano(), math.MaxInt64, func(*timeline.Event) bool { return true })
	if want := []timeline.Gap{{From: hour(6).UnixNano() + 1, To: hour(8).UnixNano(), Reason: reasonOutage}}; !slices.Equal(gaps, want) {
		t.Errorf("got the gaps %v (%v), want %v", gaps, err, want)
	}
	w.wantGap(hour(7), reasonOutage)
	w.wantState(1, 3)
}

func TestMissedEntriesAreAGap(t *testing.T) {
	w := newWorld(t, 30*day)
	w.play(1, 5)
	w.Close()
	w.play(5, 8)
	w.restart(w.snapshot(), nil)
	w.play(8, 11)
	w.wantState(1, 4)
	w.wantGap(hour(6), reasonMissed)
	w.wantState(7, 10)
	w.wantEvents([]int{1, 5, 8, 11}, reasonMissed)
}

func TestTornSegments(t *testing.T) {
	w := newWorld(t, 30*day)
	w.play(1, 58)
	saved := w.snapshot()
	w.Close()
	for _, log := range []string{"rows", "events"} {
		os.Truncate(w.files(log + "/*.zst")[1], 10)
		info, _ := os.Stat(w.files(log + "/*.log")[0])
		os.Truncate(w.files(log + "/*.log")[0], info.Size()-3)
		os.Chtimes(w.files(log + "/*.log")[0], w.now, w.now)
	}
	w.restart(saved, nil)
	w.play(58, 62)
	w.wantState(1, 5)
	w.wantGap(hour(8), timelog.ReasonDamaged)
	w.wantGap(hour(20), timelog.ReasonDamaged) // up to the next checkpoint
	w.wantState(24, 56)
	w.wantGap(hour(57).Add(-time.Minute), timelog.ReasonDamaged)
	w.wantState(57, 61)
	w.wantEvents([]int{1, 7, 13, 57, 58, 62}, timelog.ReasonDamaged, timelog.ReasonDamaged)
}

func TestFullDisk(t *testing.T) {
	w := newWorld(t, 30*day)
	w.play(1, 5)
	w.short = true
	w.Tick()
	w.play(5, 8)
	w.wantGap(hour(6), timelog.ReasonDiskFull)
	w.short = false
	w.play(8, 11)
	w.wantState(1, 5)
	w.wantGap(hour(6), timelog.ReasonDiskFull)
	w.wantState(8, 10)
	w.wantEvents([]int{1, 5, 8, 11}, timelog.ReasonDiskFull)
}

func TestClockIsSetBack(t *testing.T) {
	w := newWorld(t, 30*day)
	w.cfg.TimeInDoubt = func() bool { return w.now.After(hour(1000)) }
	w.play(1, 5)
	w.play(9000, 9002)
	w.play(8, 11)
	w.wantState(1, 4)
	w.wantGap(hour(6), reasonClock)
	w.wantState(8, 10)
	w.wantEvents([]int{1, 5, 8, 11}, reasonClock)
}

func TestRestore(t *testing.T) {
	w := newWorld(t, 30*day)
	w.play(1, 3)
	saved := w.snapshot()
	w.play(3, 5)
	w.now = hour(5).Add(-time.Minute)
	w.Tick()
	w.now = hour(5)
	w.restore(saved)
	w.Sync()
	w.play(6, 9)
	w.wantState(1, 5)
	w.wantGap(hour(5).Add(-time.Second), reasonRestored)
	w.wantState(6, 8)
	if store, _, _ := w.StateAt(t.Context(), hour(5).UnixNano()); store == nil || store.Snapshot().Count(state.TableJobs) != 2 {
		t.Error("want the two restored jobs")
	}
	w.wantEvents([]int{1, 5, 6, 9}, reasonRestored)
}

func TestAnotherLogInTheSameDirectory(t *testing.T) {
	w := newWorld(t, 30*day)
	empty := w.snapshot()
	w.play(1, 5)
	w.now, w.index = hour(5), 1
	w.restart(empty, nil)
	w.play(6, 9)
	w.wantState(1, 4)
	w.wantState(6, 8)
	w.wantEvents([]int{1, 5, 6, 9}, reasonRestored)
}

func TestExpiry(t *testing.T) {
	w := newWorld(t, 2*day)
	w.play(1, 3)
	for ; w.now.Before(hour(240)); w.now = w.now.Add(time.Hour) {
		w.Tick()
	}
	w.wantGap(hour(191), reasonExpired)
	if _, gap, err := w.StateAt(t.Context(), hour(192).UnixNano()); gap != nil || err != nil {
		t.Errorf("an idle cluster has lost its oldest time: %+v, %v", gap, err)
	}
	if n := len(w.files("rows/*.*")); n > 4 {
		t.Errorf("%d segments are left", n)
	}
	w.wantEvents(nil, reasonExpired)
}

func TestNoSecretEnters(t *testing.T) {
	const secret = "planted-secret"
	w := newWorld(t, 30*day)
	sealed := &model.SealedVariable{Data: []byte(secret)}
	w.index++
	x := w.machine.Store().Begin(w.index)
	for _, row := range []any{
		&model.Node{ID: w.id(), Name: "planted-node", SecretID: secret},
		&model.SigningKey{KeyID: "k", Private: []byte(secret)},
		&routing.Certificate{Host: "h", Key: secret, Challenge: &routing.Challenge{KeyAuthorization: secret}, Progress: routing.Progress{OrderKey: secret}},
		&routing.Authority{Key: secret},
		&routing.Settings{Binding: &routing.Binding{Key: secret}},
		&routing.Account{Directory: "d", Key: secret},
		&acl.Token{AccessorID: w.id(), SecretID: secret},
		&kube.Object{Sealed: secret},
		&alert.Receiver{Name: "r", Sealed: secret},
		&model.CSIVolume{ID: "v", SealedSecrets: secret},
		&trash.Item{Variable: sealed},
		&apps.Record{Release: apps.Release{App: "a"}},
		&state.Submission{JobID: "j", Text: &model.JobSubmission{Variables: secret}},
		sealed,
	} {
		x.Put(row)
	}
	x.Attribute(0, state.Origin{Time: w.now.UnixNano()})
	x.Publish()
	w.Sync()
	w.now = hour(25)
	w.Sync() // a checkpoint
	var all []byte
	for _, l := range w.logs() {
		l.Scan(epoch, w.now, func(_ time.Time, data []byte) error {
			all = append(all, data...)
			return nil
		})
	}
	if len(w.checkpoints) != 2 || bytes.Count(all, []byte("planted-node")) < 2 || bytes.Contains(all, []byte(secret)) {
		t.Errorf("want the node in a row and in a checkpoint, and no secret: %q", all)
	}
	for _, table := range fsm.SealedTables {
		if slices.Contains(recordedTables, table) && !slices.Contains(tablesWithSecrets, table) {
			t.Errorf("%s is recorded with its sealed values", table)
		}
	}
}

func TestEachTimeComesFromTheBestServer(t *testing.T) {
	got := divide(0, 99, [][]timeline.Gap{
		{{From: 0, To: 29, Reason: reasonBegin}, {From: 50, To: 69, Reason: reasonDown}},
		{{From: 0, To: 9, Reason: reasonBegin}, {From: 60, To: 79, Reason: reasonMissed}},
	})
	want := []piece{
		{timeline.Gap{From: 0, To: 9, Reason: reasonBegin}, 0}, {timeline.Gap{From: 10, To: 29}, 1}, {timeline.Gap{From: 30, To: 49}, 0},
		{timeline.Gap{From: 50, To: 59}, 1}, {timeline.Gap{From: 60, To: 69, Reason: reasonOutage}, 0}, {timeline.Gap{From: 70, To: 99}, 0},
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
