package sim

import (
	"bytes"
	"log/slog"
	"math/rand/v2"
	"sort"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/server/observe/history"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
)

// TestPast applies the log of simulated runs on a server that restarts now and then, and compares 200 instants of its history
// with the states that it had.
func TestPast(t *testing.T) {
	const window = 40 * time.Second // short, for several checkpoints in a run
	for seed := uint64(1); seed <= 2; seed++ {
		var entries []fsm.Entry
		if _, err := Run(Config{Seed: seed, OnEntry: func(e fsm.Entry) { entries = append(entries, e) }}); err != nil {
			t.Fatal(err)
		}
		dice, machine, now := rand.New(rand.NewPCG(seed, 0)), fsm.New(state.New()), entries[0].Time-1
		cfg := history.Config{
			Limits: history.Limits{Dir: t.TempDir(), MaxAge: window, MaxBytes: 1 << 30}, Store: machine.Store(),
			Now: func() time.Time { return time.Unix(0, now) }, Short: func() bool { return false }, Logger: slog.New(slog.DiscardHandler),
		}
		r := history.Open(cfg)
		r.Tick()
		var states []*state.Snapshot
		reads := make([]int, len(entries))
		for range 100 {
			reads[dice.IntN(len(entries))]++
		}
		for i, e := range entries {
			now = e.Time
			machine.Apply(e)
			states = append(states, machine.Store().Snapshot())
			if dice.IntN(3) == 0 {
				r.Tick()
			}
			if dice.IntN(100) == 0 {
				r.Close()
				saved := dice.IntN(i + 1)
				machine = restored(t, states[saved])
				cfg.Store = machine.Store()
				r = history.Open(cfg)
				for _, again := range entries[saved+1 : i+1] {
					machine.Apply(again)
				}
			}
			for range reads[i] {
				at := now - dice.Int64N(min(int64(window), now-entries[0].Time+1))
				past, gap, err := r.StateAt(t.Context(), at)
				if past == nil {
					t.Fatalf("seed %d: no state of %d at entry %d: %+v, %v", seed, at, e.Index, gap, err)
				}
				sameState(t, past.Snapshot(), states[sort.Search(i+1, func(n int) bool { return entries[n].Time > at })-1])
			}
		}
		r.Close()
	}
}

func restored(t *testing.T, snap *state.Snapshot) *fsm.FSM {
	var b bytes.Buffer
	if _, err := snap.WriteTo(&b); err != nil {
		t.Fatal(err)
	}
	machine := fsm.New(state.New())
	if err := machine.Restore(&b); err != nil {
		t.Fatal(err)
	}
	return machine
}

func sameState(t *testing.T, got, want *state.Snapshot) {
	tables := []state.Table{
		state.TableNamespaces, state.TableNodePools, state.TableJobs, state.TableJobVersions, state.TableJobSummary, state.TableEvals,
		state.TableDeployments, state.TableAllocs, state.TableScaling, state.TableLaunches, state.TableRegistrations, state.TableServiceAddresses,
		state.TableNodes,
	}
	store := state.New()
	x := store.Begin(got.Index())
	for n := range want.Nodes(state.Range{}) {
		public := *n
		public.SecretID = ""
		x.Put(&public)
	}
	x.Publish()
	for _, table := range tables {
		if table == state.TableNodes {
			want = store.Snapshot()
		}
		for _, c := range state.Diff(got, want, table) {
			t.Fatalf("at index %d, %s %s is %+v, want %+v", want.Index(), table, c.Key, c.Before, c.After)
		}
		if table == state.TableAllocs {
			sameJobs(t, got, want)
		}
	}
}

func sameJobs(t *testing.T, got, want *state.Snapshot) {
	indexes := func(j *model.Job) [3]uint64 { return [3]uint64{j.CreateIndex, j.ModifyIndex, j.Version} }
	for a := range want.Allocs(state.Range{}) {
		if j := got.Alloc(a.ID).Job; (j == nil) != (a.Job == nil) || j != nil && indexes(j) != indexes(a.Job) {
			t.Fatalf("at index %d, allocation %s has another version of its job", want.Index(), a.ID)
		}
	}
}
