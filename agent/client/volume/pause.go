package volume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/steppe-project/steppe/drivers/shim/cgroup"
	"github.com/steppe-project/steppe/drivers/storage/tree"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

const (
	// pauseTries is the number of attempts to pause a volume's writers if new tasks keep starting.
	pauseTries = 3
	// minWatched is the number of files from which watching for changes pays off. With fewer, walking the whole tree is as fast
	// as listing the writers' open files.
	minWatched = 5000
)

// pause freezes the tasks that write to a volume, or to other volumes that are copied together with it. It also records details
// of the latest freeze.
type pause struct {
	copier *Copier
	volume *model.HostVolume
	path   string
	set    *set
	read   func(context.Context) error
	// walked is why the whole tree had to be walked, or nil.
	walked error

	at       time.Time
	took     time.Duration
	warnings []string
}

// writers are the tasks that can write to a volume at some moment.
type writers struct {
	groups []string // the cgroups of the running writers
	pids   []int    // the processes in those cgroups
	// loose lists the writers that run outside Steppe's cgroups.
	loose []string
	// hidden is set if a writer is in a pod, whose sandbox may hide its open files.
	hidden bool
	// runs holds each task's last start time, to detect restarts. It includes tasks that are not running.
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
		case dir != "" && u.inPod: // its own cgroup has only the process that follows it
			w.groups = append(w.groups, groups.Pods(u.allocID())...)
			w.hidden = true
		case dir != "" && u.writes:
			w.groups = append(w.groups, dir)
			w.pids = append(w.pids, pidsOf(groups, u.allocID(), u.task)...)
		case dir != "": // the task's mounts do not include the volume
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

// joined reports whether a writer has started since the list before was taken, and so was not paused. A writer that has already
// exited again is detected by its start time.
func (w writers) joined(before writers) bool {
	isNew := func(dir string) bool { return !slices.Contains(before.groups, dir) }
	return slices.ContainsFunc(w.groups, isNew) || !maps.EqualFunc(w.runs, before.runs, time.Time.Equal)
}

var errJoined = model.Errorf(model.CodeUnavailable, "tasks that write to it kept starting or ending while it was copied: try again")

// forCopy describes the volume's writers in the form that package tree needs for copying.
func (p *pause) forCopy() tree.Writers {
	out := tree.Writers{Pause: p.run, Agree: p.set.agree, MinWatched: minWatched, WalksAll: func(why error) { p.walked = why }}
	out.Processes = func() ([]int, error) {
		w := p.writers()
		if w.hidden {
			return nil, errors.New("a writer runs in a pod of another runtime")
		}
		if len(w.loose) > 0 || w.idle() && p.set == nil { // without running writers, a full walk delays no task
			return nil, errors.New("its writers cannot all be paused")
		}
		return w.pids, nil
	}
	return out
}

// run implements tree.Pause.
func (p *pause) run(ctx context.Context, read func(context.Context) error) error {
	p.read = read
	return meet(ctx, p.set, p, func(all []*pause) error { return pauses(all).run(ctx) })
}

// pauses combines the pauses of volumes that are copied together into a single pause.
type pauses []*pause

// limit returns the shortest max_pause that is set explicitly, or else the default. So raising it for one volume is enough.
func (all pauses) limit() (limit time.Duration) {
	for _, p := range all {
		if policy := p.volume.Policy; policy != nil && policy.MaxPause > 0 {
			limit = min(cmp.Or(limit, policy.MaxPause), policy.MaxPause)
		}
	}
	return cmp.Or(limit, model.DefaultMaxPause)
}

func (all pauses) run(ctx context.Context) (err error) {
	for range pauseTries {
		if err = all.try(ctx); !errors.Is(err, errJoined) {
			break
		}
	}
	if !errors.Is(err, cgroup.ErrFreezeTimeout) {
		return err
	}
	work, remedy := "copy what they had changed", "give the volume a size, so that its copies need no pause, or raise its max_pause"
	if len(all) > 1 {
		remedy = "raise the max_pause of the volumes that they write to, or give each a size, so that the pause only takes snapshots"
	}
	for _, p := range all {
		if p.walked != nil {
			work = fmt.Sprintf("check every file of %q (%v) and copy the changed ones", p.volume.Name, p.walked)
		}
	}
	return model.Errorf(model.CodeConflict, "its tasks were paused for %s, which was not enough to %s, and they go on: %s", all.limit(), work, remedy)
}

func (all pauses) try(ctx context.Context) error {
	before := seq.Map(all, (*pause).writers)
	var groups []string
	for _, w := range before {
		groups = append(groups, w.groups...)
	}
	slices.Sort(groups)
	checked := func(ctx context.Context) error {
		at := time.Now()
		var readers errgroup.Group
		for _, p := range all {
			p.at, p.took = at, 0
			readers.Go(func() error { return about(p.volume, p.read(ctx)) })
		}
		err := readers.Wait()
		for i, p := range all {
			after := p.writers()
			if after.joined(before[i]) {
				return errJoined
			}
			p.warnings = seq.Map(after.loose, func(task string) string {
				return task + " has no control group of Steppe's and could not be paused, so the copy may not be of one instant"
			})
		}
		return err
	}
	if len(groups) == 0 {
		return checked(ctx)
	}
	unlock, err := all[0].copier.pausing.Lock(ctx, struct{}{})
	if err != nil {
		return err
	}
	defer unlock()
	took, err := cgroup.Detect().WhileFrozen(ctx, slices.Compact(groups), all.limit(), checked)
	for _, p := range all {
		p.took = took
	}
	return err
}
