package volume

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/steppe-project/steppe/drivers/shim/cgroup"
	"github.com/steppe-project/steppe/model"
)

// pauseTries is how often a pause is tried while tasks keep starting.
const pauseTries = 3

// pause pauses the writers of one volume, and describes the last time that it did.
type pause struct {
	copier *Copier
	volume *model.HostVolume
	path   string

	at       time.Time
	took     time.Duration
	warnings []string
}

// writers are the tasks that can write to a volume at some moment.
type writers struct {
	groups []string // the control groups of those that run
	// loose are those that run outside a control group of Steppe's.
	loose []string
	// runs tells the runs of each task apart, also of those that are not running.
	runs map[string]time.Time
}

func (p *pause) writers() writers {
	w := writers{runs: map[string]time.Time{}}
	var groups *cgroup.Tree
	for _, u := range p.copier.uses(p.volume, p.path) {
		if !u.writes && !u.possible {
			continue
		}
		if groups == nil {
			groups = cgroup.Detect()
		}
		state := u.state()
		dir := groups.Freezable(u.allocID(), u.task)
		switch {
		case dir != "" && u.writes:
			w.groups = append(w.groups, dir)
		case dir != "": // its mounts do not reach the volume
		case state.State == model.TaskRunning:
			w.loose = append(w.loose, u.String())
		}
		if dir == "" && !state.StartedAt.IsZero() {
			w.runs[u.allocID()+"/"+u.task] = state.StartedAt
		}
	}
	slices.Sort(w.groups)
	return w
}

// idle reports whether no task that can write is running.
func (w writers) idle() bool { return len(w.groups) == 0 && len(w.loose) == 0 }

// joined reports whether a writer has run since before that was not paused. One that has come and gone shows in its
// time of start.
func (w writers) joined(before writers) bool {
	isNew := func(dir string) bool { return !slices.Contains(before.groups, dir) }
	return slices.ContainsFunc(w.groups, isNew) || !maps.EqualFunc(w.runs, before.runs, time.Time.Equal)
}

var errJoined = model.Errorf(model.CodeUnavailable, "tasks that write to it kept starting or ending while it was copied: try again")

// run implements tree.Pause.
func (p *pause) run(ctx context.Context, read func(context.Context) error) (err error) {
	for range pauseTries {
		if err = p.try(ctx, read); !errors.Is(err, errJoined) {
			break
		}
	}
	if errors.Is(err, cgroup.ErrFreezeTimeout) {
		return model.Errorf(model.CodeConflict, "its tasks were paused for %s, which was not enough to copy what they had changed, and they go on: "+
			"give the volume a size, so that its copies need no pause, or raise its max_pause", p.volume.Policy.Pause())
	}
	return err
}

func (p *pause) try(ctx context.Context, read func(context.Context) error) (err error) {
	before := p.writers()
	if len(before.groups) > 0 {
		unlock, err := p.copier.pausing.Lock(ctx, struct{}{})
		if err != nil {
			return err
		}
		defer unlock()
	}
	checked := func(ctx context.Context) error {
		p.at = time.Now()
		err := read(ctx)
		after := p.writers()
		if after.joined(before) {
			return errJoined
		}
		p.warnings = nil
		for _, task := range after.loose {
			p.warnings = append(p.warnings, fmt.Sprintf("%s has no control group of Steppe's and could not be paused, so the copy may not be of one instant", task))
		}
		return err
	}
	if len(before.groups) == 0 {
		return checked(ctx)
	}
	p.took, err = cgroup.Detect().WhileFrozen(ctx, before.groups, p.volume.Policy.Pause(), checked)
	return err
}
