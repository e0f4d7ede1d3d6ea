package backups

import (
	"slices"
	"testing"

	engine "github.com/steppe-project/steppe/drivers/storage/backup"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/backup"
	"github.com/steppe-project/steppe/model/replica"
)

func TestWhichBackupAndLogARestoreGets(t *testing.T) {
	base := func(id string, at int64, log string, position uint64) backup.Point {
		return backup.Point{ID: id, At: at, Base: &backup.LogBase{LogID: log, Position: position}}
	}
	store := state.New()
	x := store.Begin(1)
	x.Put(&backup.Log{ID: "early", Start: 100, End: 900, Through: 50})
	x.Put(&backup.Log{ID: "late", Start: 0, End: 900, Through: 90})
	x.Publish()
	former := &backup.Volume{ID: "former", Points: []backup.Point{base("c", 70, "late", 10), base("b", 30, "early", 200), base("pruned", 10, "early", 50)}}
	present := &backup.Volume{ID: "present", Points: []backup.Point{{ID: "paused", At: 85}, base("d", 80, "late", 500)}}
	for name, c := range map[string]struct {
		instant        int64
		lost           bool
		point          string
		until, reaches int64
	}{
		"within the first log":     {instant: 40, point: "b", until: 40, reaches: 40},
		"before a failover":        {instant: 75, point: "c", until: 75, reaches: 75},
		"after the newest base":    {instant: 90, point: "d", until: 90, reaches: 90},
		"in the gap":               {instant: 60, point: "b", until: 60, reaches: 50},
		"after the end of the log": {instant: 95, point: "d", until: 95, reaches: 90},
		"where the log was pruned": {instant: 20, point: "pruned"},
		"going back to the newest": {point: "paused"},
		"after a loss":             {lost: true, point: "d", until: backup.EndOfLog, reaches: 90},
	} {
		q := &restoreRequest{snap: store.Snapshot(), live: &model.HostVolume{}, sources: []*backup.Volume{present, former}}
		q.instant, q.newest = c.instant, c.instant == 0
		newest := seq.Select(slices.Concat(present.Points, former.Points), func(p backup.Point) bool { return q.newest || p.At <= c.instant })[0]
		plan := &backup.RestorePlan{Restore: backup.Restore{Point: newest}}
		if c.lost {
			plan.LostNodeName = "m1"
		}
		q.addLog(plan)
		if r := plan.Restore; r.Point.ID != c.point || r.Until != c.until || r.Reaches != c.reaches {
			t.Errorf("%s: backup %s until %d, which reaches %d", name, r.Point.ID, r.Until, r.Reaches)
		}
	}
	windows := backup.Windows(append(former.Points, present.Points...), store.Snapshot().BackupLog)
	if len(windows) != 2 || windows[0] != (backup.Window{From: 30, To: 50}) || windows[1] != (backup.Window{From: 70, To: 90}) {
		t.Errorf("the windows are %v", windows)
	}
}

func TestAnAppIsRestoredFromABackupOfItsDatabasesFormerPrimary(t *testing.T) {
	store := state.New()
	x := store.Begin(1)
	x.Put(&replica.Pair{Name: "db"})
	x.Publish()
	saved := func(runs ...string) *backup.Volume {
		return &backup.Volume{Points: seq.Map(runs, func(run string) backup.Point { return backup.Point{ID: run, RunID: run, At: int64(run[0])} })}
	}
	database := &restoreRequest{snap: store.Snapshot(), live: &model.HostVolume{Name: "db-data"}, sources: []*backup.Volume{saved("3"), saved("2", "1")}}
	uploads := &restoreRequest{snap: store.Snapshot(), sources: []*backup.Volume{saved("2", "1")}}
	a := &appRestore{jobRestore: jobRestore{snap: store.Snapshot(), volumes: []*restoreRequest{database, uploads}}}
	if err := a.chooseWholeRun(); err != nil || database.runID != "2" {
		t.Errorf("it chooses the run %q: %v", database.runID, err)
	}
}

func TestALogIsKeptBackToTheBaseBeforeTheHorizon(t *testing.T) {
	var runs []*engine.Run
	for _, at := range []int64{30, 10, 20} {
		runs = append(runs, &engine.Run{Volumes: []engine.RunVolume{{At: at, Base: &engine.Base{LogID: "a", Position: uint64(at)}}, {At: at}}})
	}
	for horizon, want := range map[int64]uint64{5: 10, 19: 10, 20: 20, 29: 20, 99: 30} {
		if got := oldestBase(runs, "a", horizon).Position; got != want {
			t.Errorf("at the horizon %d the log is kept from %d, want %d", horizon, got, want)
		}
	}
	if got := oldestBase(runs, "b", 0); got != nil {
		t.Errorf("another log has the base %+v", got)
	}
}

func TestALogThatStaysBehindGainsTime(t *testing.T) {
	l, goal := &backup.Log{ID: "a"}, new(logGoal)
	for i, want := range []int64{0, 0, 1, 1, 3} {
		l.End += 100
		goal.advance(l, logStatus{now: int64(i + 1), flushed: l.End + 150})
		if l.Through != want {
			t.Errorf("after shipment %d the log reaches the time %d, want %d", i+1, l.Through, want)
		}
	}
}

func TestAnAppsFilesNeedNoBackupOfADatabaseWhoseLogReachesTheTime(t *testing.T) {
	store := state.New()
	x := store.Begin(1)
	x.Put(&backup.Log{ID: "log", End: 900, Through: 50})
	x.Publish()
	for instant, want := range map[int64]string{40: "2", 60: "1"} {
		request := func(points ...backup.Point) *restoreRequest {
			q := &restoreRequest{snap: store.Snapshot(), sources: []*backup.Volume{{Points: points}}, instant: instant}
			q.At = instant
			return q
		}
		database := request(backup.Point{ID: "a", RunID: "1", At: 10, Base: &backup.LogBase{LogID: "log", Position: 1}})
		uploads := request(backup.Point{ID: "c", RunID: "2", At: 20}, backup.Point{ID: "b", RunID: "1", At: 10})
		a := &appRestore{jobRestore: jobRestore{snap: store.Snapshot(), volumes: []*restoreRequest{database, uploads}}}
		if err := a.chooseWholeRun(); err != nil || uploads.runID != want {
			t.Errorf("at %d the files are those of the run %q, want %q: %v", instant, uploads.runID, want, err)
		}
	}
}

func TestAGapNamesATakeover(t *testing.T) {
	l := &backup.Log{Through: 1, Source: &backup.LogSource{Timeline: 2}}
	has(t, gapAfter(l, 2), "the backups were out of reach")
	has(t, gapAfter(l, 3), "a replica took over")
}
