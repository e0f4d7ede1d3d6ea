// Package migrate brings the state of earlier releases up to date, and takes it back to the previous release.
//
// A server that starts on old data replays its log under the old rules. Its first entry as the leader then has the Commands up to
// feature.Previous, and those of feature.Newest follow when the upgrade is installed. A snapshot or a backup gets the same commands in
// Load. The steps that need keys or nodes are Tasks of the leader, which do nothing unless they find old data.
//
// Each step is tested on what the releases themselves have written, in internal/test/fixtures.
package migrate

import (
	"errors"
	"io"
	"time"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/feature"
)

// step is one migration. It has either commands or a task.
type step struct {
	// level is activated in the same log entry as the commands.
	level    feature.Level
	commands func(*state.Snapshot) []fsm.Body
	// obstacles lists what an operator must change before the commands can run without harm.
	obstacles func(*state.Snapshot) []string
	task      func(Leader) loop.Task
}

// Leader has the parts of a server that the tasks need.
type Leader struct {
	Writer  proposal.Writer
	Objects interface{ MigrationTask() loop.Task }
	Images  interface{ AdoptionTask() loop.Task }
}

// steps lists all migrations, oldest first. A step stays for good, because data of any release must open.
// Releases up to 0.5.0 migrated within the command that raises the level, so those steps are among the old rules in fsm/replay.go.
var steps = []step{
	// 0.1.0 stored signing keys unencrypted.
	{task: deleteClearKeys},
	// 0.1.1 stored applied manifests as variables.
	{task: func(l Leader) loop.Task { return l.Objects.MigrationTask() }},
	// Up to 0.2.0, a loaded image existed only on its node.
	{task: func(l Leader) loop.Task { return l.Images.AdoptionTask() }},
	// Jobs of 0.1 were exempt from isolation.
	{level: 57, commands: confineJobs, obstacles: ungrantedPrivileges},
	// Up to 0.5.0, a namespace was open unless it was closed.
	{level: 57, commands: keepNamespacesOpen},
}

func keepNamespacesOpen(snap *state.Snapshot) []fsm.Body {
	if snap.ClusterMetadata() == nil { // a new cluster has no connections to keep
		return nil
	}
	return []fsm.Body{&fsm.WriteOpenness{}}
}

// Required reports whether a state at a level is older than the code outside of fsm can work with.
func Required(level feature.Level) bool { return level < feature.Previous }

// pending returns the steps whose commands take the state to a level.
func pending(snap *state.Snapshot, level feature.Level) (list []step) {
	for _, s := range steps {
		if snap.FeatureLevel() < s.level && s.level <= level {
			list = append(list, s)
		}
	}
	return list
}

// Commands returns the log entry that takes the state to a level, or nothing if it is there.
func Commands(snap *state.Snapshot, level feature.Level) ([]fsm.Command, error) {
	if snap.FeatureLevel() >= level {
		return nil, nil
	}
	bodies := []fsm.Body{&fsm.FeatureLevel{Level: level}}
	for _, s := range pending(snap, level) {
		bodies = append(bodies, s.commands(snap)...)
	}
	return encode(bodies)
}

func encode(bodies []fsm.Body) (cmds []fsm.Command, err error) {
	cmds = make([]fsm.Command, len(bodies))
	for i, body := range bodies {
		if cmds[i], err = fsm.NewCommand(body); err != nil {
			return nil, err
		}
	}
	return cmds, nil
}

// Obstacles lists what keeps a running cluster from the newest level.
func Obstacles(snap *state.Snapshot) (list []string) {
	for _, s := range pending(snap, feature.Newest) {
		if s.obstacles != nil {
			list = append(list, s.obstacles(snap)...)
		}
	}
	return list
}

// Tasks returns the migrations that the leader runs in the background.
func Tasks(l Leader) (tasks []loop.Task) {
	for _, s := range steps {
		if s.task != nil {
			tasks = append(tasks, s.task(l))
		}
	}
	return tasks
}

// Load reads a snapshot into a store of its own, and takes it to the level of the running cluster, live. Obstacles do not count: the
// tasks of a restored job start anew, and one that lacks a permission then says so.
func Load(from io.Reader, live *state.Store, now time.Time) (*state.Store, error) {
	machine := fsm.NewAt(state.New(), live.MaxLevel())
	if err := machine.Store().Restore(from); errors.Is(err, state.ErrSnapshotNewer) {
		return nil, model.Errorf(model.CodeInvalid, "%w: upgrade this cluster", err)
	} else if err != nil {
		return nil, err
	}
	saved, level := machine.Store().Snapshot(), live.Snapshot().FeatureLevel()
	if saved.FeatureLevel() > level { // it would stop a server of the previous release
		return nil, model.Errorf(model.CodeConflict, "the snapshot is of feature level %d: %w", saved.FeatureLevel(), fsm.RequireNewest(live.Snapshot()))
	}
	cmds, err := Commands(saved, level)
	if err != nil || len(cmds) == 0 {
		return machine.Store(), err
	}
	return machine.Store(), fsm.FirstError(machine.Apply(fsm.Entry{Index: saved.Index() + 1, Time: now.UnixNano(), Commands: cmds}))
}
