package features

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/consensus"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/memlog"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/feature"
)

// lone is a leader without a log.
type lone struct {
	*fsm.FSM
	index uint64
}

func (l *lone) Propose(_ context.Context, cmds ...fsm.Command) ([]fsm.Outcome, error) {
	l.index++
	return l.Apply(fsm.Entry{Index: l.index, Term: 1, Time: int64(l.index), Commands: cmds}), nil
}
func (l *lone) ReadIndex(context.Context) (uint64, error) { return l.index, nil }
func (l *lone) Leadership() consensus.Leadership          { return consensus.Leadership{Self: true} }

// TestMaintain: what holds an activation up, one after the other, and that it takes the
// stabilization time without a break.
func TestMaintain(t *testing.T) {
	l := &lone{FSM: fsm.New(state.New()), index: 10}
	set := func(stabilization time.Duration) {
		t.Helper()
		cmd, err := fsm.NewCommand(&fsm.AutopilotConfig{Config: &model.AutopilotConfiguration{ServerStabilizationTime: stabilization}})
		if err == nil {
			_, err = l.Propose(t.Context(), cmd)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	healthy := true
	servers := []feature.Server{
		{ID: "a", Name: "a", Understands: feature.Newest, Status: "alive", Member: true},
		{ID: "b", Name: "b", Understands: feature.Base, Status: "failed"},
	}
	d := New(Config{
		Understands: feature.Newest, Store: l.Store(), Host: l, Servers: func() []feature.Server { return servers },
		Healthy: func() bool { return healthy }, Logger: slog.New(slog.DiscardHandler),
	})
	look := func(what string, want feature.Level) {
		t.Helper()
		d.Maintain(t.Context())
		if got := l.Store().Snapshot().FeatureLevel(); got != want {
			t.Fatalf("%s: level %d, want %d", what, got, want)
		}
	}
	set(0)
	look("a failed old server", feature.Base)
	job := &model.Job{Namespace: "default", ID: "j", Name: "j", Type: model.JobTypeService}
	cmd, err := fsm.NewCommand(&fsm.RegisterJob{Job: job})
	if err == nil {
		_, err = l.Propose(t.Context(), cmd)
	}
	if err != nil {
		t.Fatal(err)
	}
	servers[1].Status = "left"
	servers[0].Holds = true
	look("held by an operator", feature.Base)
	servers[0].Holds, healthy = false, false
	look("not all are well", feature.Base)
	healthy = true
	set(time.Hour)
	look("not for long enough", feature.Base)
	d.since = d.since.Add(-2 * time.Hour)
	d.last = d.last.Add(-time.Hour)
	look("another server led meanwhile", feature.Base)
	d.since = d.since.Add(-2 * time.Hour)
	look("long enough", feature.Newest)
	index := l.index
	look("there is nothing more", feature.Newest)
	if l.index != index {
		t.Error("something was proposed")
	}
	// By hand it is said that there is nothing to do.
	if out, err := d.activate(t.Context(), &msg.FeatureActivateRequest{}); err != nil || out.Level != int(feature.Newest) {
		t.Errorf("%+v %v", out, err)
	}
}

// TestNewCluster: what has never been used has nothing to go back to, and waits for
// nothing but servers that understand less.
func TestNewCluster(t *testing.T) {
	l := &lone{FSM: fsm.New(state.New()), index: 10}
	servers := []feature.Server{{ID: "a", Name: "a", Understands: feature.Newest, Status: "alive", Member: true, Holds: true}}
	d := New(Config{
		Understands: feature.Newest, Store: l.Store(), Host: l, Servers: func() []feature.Server { return servers },
		Healthy: func() bool { return false }, Logger: slog.New(slog.DiscardHandler),
	})
	d.Maintain(t.Context())
	if got := l.Store().Snapshot().FeatureLevel(); got != feature.Base {
		t.Errorf("level %d while an operator holds it", got)
	}
	servers[0].Holds = false
	d.Maintain(t.Context())
	if got := l.Store().Snapshot().FeatureLevel(); got != feature.Newest {
		t.Errorf("level %d, want the newest at once", got)
	}
}

func TestLevelIsKeptForAWeek(t *testing.T) {
	for name, c := range map[string]struct {
		from     feature.Level
		age      time.Duration
		onTrial  bool
		byItself feature.Level
		byUse    feature.Level
	}{
		"just upgraded": {feature.OldestKept, 6 * 24 * time.Hour, false, feature.OldestKept, feature.Newest},
		"a week later":  {feature.OldestKept, 7 * 24 * time.Hour, false, feature.Newest, feature.Newest},
		"on trial":      {feature.OldestKept, 8 * 24 * time.Hour, true, feature.OldestKept, feature.OldestKept},
		"much older":    {feature.Regions, time.Minute, false, feature.Newest, feature.Newest},
	} {
		log := memlog.New()
		log.Must(&fsm.FeatureLevel{Level: c.from})
		log.Must(&fsm.AutopilotConfig{Config: &model.AutopilotConfiguration{}})
		servers := []feature.Server{{ID: "a", Understands: feature.Newest, Status: "alive", Member: true, OnTrial: c.onTrial}}
		h := New(Config{
			Understands: feature.Newest, Store: log.Store, Host: leading{log}, Servers: func() []feature.Server { return servers },
			Healthy: func() bool { return true }, Installed: time.Now().Add(-c.age), Logger: slog.New(slog.DiscardHandler),
		})
		h.Maintain(t.Context())
		levels, writer := proposal.Levels(h.Usable), proposal.Writer{Store: log.Store, Proposer: log}
		notice, err := levels.Use(t.Context(), writer, &fsm.RegisterJob{Job: &model.Job{}})
		if log.Store.Snapshot().FeatureLevel() != c.byItself {
			t.Errorf("%s: after ordinary work, the level is %d (%v, %v)", name, log.Store.Snapshot().FeatureLevel(), notice, err)
		}
		notice, err = levels.Use(t.Context(), writer, &fsm.PutRebootWindow{})
		got := log.Store.Snapshot().FeatureLevel()
		if got != c.byUse || (err == nil) != (got == feature.Newest) || (len(notice) > 0) != (got > c.byItself) {
			t.Errorf("%s: after a new feature, the level is %d (%v, %v)", name, got, notice, err)
		}
	}
}

type leading struct{ *memlog.Log }

func (leading) Leadership() consensus.Leadership { return consensus.Leadership{Self: true} }
