package features

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/agent/consensus"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/feature"
)

// lone is a leader without a log, beside the servers a and b.
type lone struct {
	*fsm.FSM
	*Handlers
	t       *testing.T
	index   uint64
	servers []feature.Server
	cuts    []uint64
}

func newLone(t *testing.T, level feature.Level) *lone {
	l := &lone{FSM: fsm.New(state.New()), t: t, servers: []feature.Server{
		{ID: "a", Name: "a", Understands: feature.Newest, Status: "alive", Member: true},
		{ID: "b", Name: "b", Understands: feature.Newest, Status: "alive", Member: true},
	}}
	logger := slog.New(slog.DiscardHandler)
	srv := rpc.NewServer(rpc.Config{Logger: logger})
	l.Handlers = New(Config{
		Understands: feature.Newest, Store: l.Store(), Host: l, Logger: logger,
		Servers: func() []feature.Server { return l.servers }, Reach: func(string) rpc.Caller { return srv.Caller() },
	})
	l.Register(srv)
	l.must(&fsm.FeatureLevel{Level: level})
	return l
}

func (l *lone) Propose(_ context.Context, cmds ...fsm.Command) ([]fsm.Outcome, error) {
	l.index++
	return l.Apply(fsm.Entry{Index: l.index, Term: 1, Time: int64(l.index), Commands: cmds}), nil
}
func (l *lone) ReadIndex(context.Context) (uint64, error) { return l.index, nil }
func (l *lone) Leadership() consensus.Leadership          { return consensus.Leadership{Self: true} }

func (l *lone) CutLog(_ context.Context, upTo uint64) error {
	l.cuts = append(l.cuts, upTo)
	return nil
}

func (l *lone) must(body fsm.Body) {
	l.t.Helper()
	cmd, err := fsm.NewCommand(body)
	if err == nil {
		err = l.commit(l.t.Context(), []fsm.Command{cmd})
	}
	if err != nil {
		l.t.Fatal(err)
	}
}

func (l *lone) level() feature.Level { return l.Store().Snapshot().FeatureLevel() }

func TestLevelRisesWhenAllHaveInstalled(t *testing.T) {
	for name, c := range map[string]struct {
		b        feature.Server
		byItself bool
		refusal  string // of an operator's request
	}{
		"installed":         {feature.Server{Understands: feature.Newest, Status: "alive"}, true, ""},
		"installed and off": {feature.Server{Understands: feature.Newest, Status: "failed"}, true, ""},
		"old":               {feature.Server{Understands: feature.Previous, Status: "alive"}, false, "b understands level"},
		"old and off":       {feature.Server{Understands: feature.Previous, Status: "failed"}, false, "b understands level"},
		"unknown":           {feature.Server{Status: "unknown"}, false, "b is not seen by gossip"},
		"on trial":          {feature.Server{Understands: feature.Newest, Status: "alive", OnTrial: true}, false, "finish steppe upgrade first"},
		"manual":            {feature.Server{Understands: feature.Newest, Status: "alive", Holds: true}, false, ""},
	} {
		l := newLone(t, feature.Previous)
		c.b.ID, c.b.Name, c.b.Member = "b", "b", true
		l.servers[1] = c.b
		l.Maintain(t.Context())
		if risen := l.level() == feature.Newest; risen != c.byItself {
			t.Errorf("%s: got level %d", name, l.level())
		}
		_, err := l.activate(t.Context(), &msg.FeatureActivateRequest{})
		if c.refusal == "" && (err != nil || l.level() != feature.Newest) || c.refusal != "" && (err == nil || !strings.Contains(err.Error(), c.refusal)) {
			t.Errorf("%s: an operator gets level %d and %v, want the refusal %q", name, l.level(), err, c.refusal)
		}
	}
}

func TestFirstCommands(t *testing.T) {
	for name, c := range map[string]struct {
		b    feature.Server
		want feature.Level // 0 if the server must not lead
	}{
		"all are new":             {feature.Server{Understands: feature.Newest, Status: "alive"}, feature.Newest},
		"one is of the last":      {feature.Server{Understands: feature.Previous, Status: "alive"}, feature.Previous},
		"one is manual":           {feature.Server{Understands: feature.Newest, Status: "alive", Holds: true}, feature.Previous},
		"one is still stopped":    {feature.Server{Status: "unknown"}, feature.Previous},
		"one is too old, and off": {feature.Server{Understands: feature.Previous - 1, Status: "failed"}, feature.Previous},
		"one is too old":          {feature.Server{Understands: feature.Previous - 1, Status: "alive"}, 0},
	} {
		l := newLone(t, feature.Previous-1)
		c.b.ID, c.b.Name, c.b.Member = "b", "b", true
		l.servers[1] = c.b
		cmds, err := l.FirstCommands()
		if c.want == 0 {
			if err == nil || !strings.Contains(err.Error(), "server b is older than") {
				t.Errorf("%s: got %v, want a refusal", name, err)
			}
		} else if err != nil || l.commit(t.Context(), cmds) != nil || l.level() != c.want {
			t.Errorf("%s: got level %d (%v), want %d", name, l.level(), err, c.want)
		}
	}
}

func TestObstacleHoldsTheLevel(t *testing.T) {
	l := newLone(t, 21)
	task := &model.Task{Name: "t", Driver: "exec", Config: map[string]any{"pid_mode": "host"}}
	group := &model.TaskGroup{Name: "g", Count: 1, Tasks: []*model.Task{task}}
	job := &model.Job{Namespace: "default", ID: "j", Type: model.JobTypeService, TaskGroups: []*model.TaskGroup{group}}
	l.must(&fsm.RegisterJob{Job: job})
	l.must(&fsm.FeatureLevel{Level: feature.Previous})
	l.Maintain(t.Context())
	_, err := l.activate(t.Context(), &msg.FeatureActivateRequest{})
	if err == nil || !strings.Contains(err.Error(), "pid_mode") || l.level() != feature.Previous {
		t.Errorf("got level %d and %v, want a refusal that names the setting", l.level(), err)
	}
	l.must(&fsm.DeregisterJob{Namespace: "default", ID: "j"})
	l.Maintain(t.Context())
	if l.level() != feature.Newest {
		t.Errorf("without the job: got level %d", l.level())
	}
}

func TestLower(t *testing.T) {
	l := newLone(t, feature.Newest)
	plan, err := l.Lower(t.Context(), &msg.FeatureLowerRequest{DryRun: true})
	if err != nil || len(plan.Drops) == 0 || len(plan.Opens) == 0 || l.level() != feature.Newest {
		t.Fatalf("a dry run: got %+v, %v and level %d", plan, err, l.level())
	}
	if _, err := l.Lower(t.Context(), &msg.FeatureLowerRequest{}); model.CodeOf(err) != model.CodeConflict || l.level() != feature.Newest {
		t.Errorf("while nothing holds the level: got %v and level %d", err, l.level())
	}
	if err := l.Forget(t.Context(), 0); model.CodeOf(err) != model.CodeConflict {
		t.Errorf("a server is ready for the old binary at the new level: %v", err)
	}

	l.servers[0].OnTrial = true
	for range 2 {
		l.cuts = nil
		done, err := l.Lower(t.Context(), &msg.FeatureLowerRequest{})
		if err != nil || len(done.Unready) > 0 || !slices.Equal(l.cuts, []uint64{2, 2}) {
			t.Fatalf("got %+v, %v and the cuts %v, want both logs cut at the entry that lowers", done, err, l.cuts)
		}
		l.Maintain(t.Context())
		if l.level() != feature.Previous {
			t.Fatalf("got level %d, want it to stay low", l.level())
		}
	}
	l.servers[0].OnTrial = false
	l.Maintain(t.Context())
	if l.level() != feature.Newest {
		t.Errorf("after the return was abandoned: got level %d", l.level())
	}
}
