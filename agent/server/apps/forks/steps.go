package forks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/apps/settings"
	"github.com/steppe-project/steppe/agent/server/operations"
	"github.com/steppe-project/steppe/agent/server/storage/backups"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/backup"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/verdict"
)

const (
	kindFork = "fork"
	// stepStart is the first step after which a fork has logs that are worth keeping.
	stepStart = "start"
	// spareBytes is what a fork leaves free on a node's disk, beside a fifth of its own size.
	spareBytes = 256 << 20
	// placeLimit is how long a job of a fork may wait for a node, and its data for one that does not answer.
	placeLimit = 30 * time.Second
)

type stepFunc func(context.Context, *operations.Run, *plan) error

// step gives a function the plan, and keeps it from filling a fork that is being deleted.
func (h *Handlers) step(do stepFunc) func(context.Context, *operations.Run) error {
	return operations.Decoded(func(ctx context.Context, run *operations.Run, p *plan) error {
		if err := h.checkAlive(&p.Fork); err != nil {
			return err
		}
		return do(ctx, run, p)
	})
}

func (h *Handlers) checkAlive(of *repos.Fork) error {
	snap := h.Store.Snapshot()
	if f := repos.ForkOf(snap.Namespace(of.Namespace)); f == nil || f.Operation != of.Operation || h.expired(f) {
		return operations.Cancellation("the fork was deleted, or has expired")
	}
	if hasDataOn(snap, of, isDown) {
		return errors.New("a node that has the fork's data is down: see steppe node status, and try again")
	}
	return nil
}

// dataSteps give a fork its volumes and databases. A server may replay a day's log before it lets anybody in.
func (h *Handlers) dataSteps() []operations.Step {
	return []operations.Step{
		{Name: "check", Run: h.step(h.check), Limit: time.Minute},
		{Name: "backup", Run: h.step(h.backUp), Limit: 12 * time.Hour},
		{Name: "restore", Run: h.step(h.restore), Limit: 10 * time.Minute},
		{Name: "fetch", Run: h.step(awaitData), Limit: 12 * time.Hour},
		{Name: "databases", Run: h.step(h.startDatabases), Limit: 12 * time.Hour},
	}
}

func (h *Handlers) forkKind() operations.Kind {
	start := func(ctx context.Context, run *operations.Run, p *plan) error {
		failed, err := h.release(ctx, run, p, p.Old, fmt.Sprintf("fork of v%d", p.Fork.Release))
		if err != nil {
			return err
		}
		if failed != nil {
			return fmt.Errorf("v%d does not start there: %s. %s", p.Fork.Release, failed.Failure, lookAt(&p.Fork, failed.FailedAlloc))
		}
		if err := h.warnOfPages(ctx, run, p); err != nil {
			return err
		}
		return run.Say(ctx, "The fork %s runs v%d with the data of %s, in the namespace %s.",
			p.Fork.Name, p.Fork.Release, p.Fork.DataText(timeText), p.Fork.Namespace)
	}
	return operations.Kind{
		Name: kindFork, StartsTasks: true, Needs: msg.ForkDelete.Needs, Undo: h.undo(repos.MaxForkTTL), NoGoal: byRelease,
		Steps: append(h.dataSteps(), operations.Step{Name: stepStart, Run: h.step(start)}),
	}
}

// byRelease is why forks and rehearsals have no goal of their own.
const byRelease = "a release starts its services"

// undo deletes a fork. One in which the app's code has run stays for some time, so that its logs can be read.
func (h *Handlers) undo(keep time.Duration) func(context.Context, *operations.Run) error {
	return operations.Decoded(func(ctx context.Context, run *operations.Run, p *plan) error {
		if run.Cancelled || slices.ContainsFunc(h.dataSteps(), func(s operations.Step) bool { return s.Name == run.Step }) {
			return h.expire(ctx, &p.Fork, 0)
		}
		return h.expire(ctx, &p.Fork, keep)
	})
}

// lookAt says where the output of a failure is. allocID may be empty.
func lookAt(f *repos.Fork, allocID string) string {
	what := f.App
	if allocID != "" {
		what = fmt.Sprintf("%.8s", allocID)
	}
	return "See: steppe logs " + hint.InNamespace(f.Namespace, what)
}

func (h *Handlers) check(ctx context.Context, run *operations.Run, p *plan) error {
	databases, err := p.databases(run.Snapshot())
	if err != nil {
		return err
	}
	if err := h.Settings.CheckFork(ctx, &p.Fork, &p.Old.Code, databases); err != nil {
		return err
	}
	return run.SayAll(ctx, p.Notes...)
}

// backUp has the volumes saved that no log brings to the present.
func (h *Handlers) backUp(ctx context.Context, run *operations.Run, p *plan) error {
	fresh := seq.Select(p.Volumes, func(v volume) bool { return v.FreshID != "" })
	if len(fresh) > 0 && !p.Asked {
		if err := h.Backups.Want(ctx, seq.Map(fresh, func(v volume) string { return v.FreshID })); err != nil {
			return err
		}
		p.Asked = true
		if err := run.Save(ctx, p); err != nil {
			return err
		}
	}
	snap := run.Snapshot()
	for _, v := range fresh {
		row, c := snap.BackupVolume(v.FreshID), snap.BackupConfig()
		if last := row.Last(); last != nil && last.At >= p.Fork.At {
			continue
		}
		if c != nil && !c.Settings.Disabled && c.WantedVolumes()[v.FreshID] != 0 {
			return operations.Wait("backing up volume %s", v.Name)
		}
		return fmt.Errorf("the volume %s could not be backed up: see steppe backup status. A fork or a rehearsal gets its data from the backups", v.Name)
	}
	return nil
}

func (p *plan) copyOf(v volume) backups.Copy {
	c := backups.Copy{Namespace: p.Fork.Parent, Volume: v.Name, At: p.Fork.At, Into: p.Fork.Namespace, As: v.Name}
	if v.FreshID != "" {
		c.At = 0
	}
	return c
}

// restore has the nodes fetch the data, and copies the images meanwhile. The volumes of a job go to one node.
func (h *Handlers) restore(ctx context.Context, run *operations.Run, p *plan) error {
	nodes, taken := map[string]string{}, map[string]int64{}
	for _, v := range p.Volumes {
		snap, c := run.Snapshot(), p.copyOf(v)
		data, err := h.Backups.CheckCopy(ctx, c)
		if err != nil {
			return err
		}
		if begun := snap.VolumesNamed(c.Into, c.As); len(begun) > 0 {
			nodes[v.Job] = begun[0].NodeID
			continue
		}
		if nodes[v.Job] == "" {
			nodes[v.Job] = cmp.Or(h.otherNode(ctx, snap, c), data.NodeID)
		}
		c.NodeID = nodes[v.Job]
		taken[c.NodeID] += data.Bytes
		if err := h.checkDisk(ctx, snap.Node(c.NodeID), taken[c.NodeID]); err != nil {
			return err
		}
		if err := h.Backups.BeginCopy(ctx, c); err != nil {
			return err
		}
	}
	return h.Settings.ForkImages(ctx, &p.Fork, &p.Old.Code)
}

// otherNode prefers a node without the original, so that the fork takes neither its disk nor its memory. It returns "" if there is none.
func (h *Handlers) otherNode(ctx context.Context, snap *state.Snapshot, c backups.Copy) string {
	for _, original := range snap.VolumesNamed(c.Namespace, c.Volume) {
		if n, _, _ := h.Place(ctx, original); n != nil && !snap.IsSpare(original) { // without one, the original's node is taken
			return n.ID
		}
	}
	return ""
}

// checkDisk refuses to fill the disk of a node, which may be nil, because production may share it.
func (h *Handlers) checkDisk(ctx context.Context, n *model.Node, bytes int64) error {
	if n == nil {
		return nil
	}
	out, err := msg.ClientStats.Call(ctx, h.Node(n.ID), &msg.NodeStatsRequest{NodeID: n.ID})
	if err != nil || out.Stats.AllocDirStats == nil {
		return err
	}
	if free, needed := int64(out.Stats.AllocDirStats.Available), bytes+bytes/5+spareBytes; free < needed {
		return fmt.Errorf("node %s has too little room: its data needs %d MB, and %d MB of the disk are free", n.Name, needed>>20, free>>20)
	}
	return nil
}

// awaitData gives the restorer only a short time to get over a problem, although that would go on trying.
func awaitData(_ context.Context, run *operations.Run, p *plan) (waiting error) {
	snap := run.Snapshot()
	for _, v := range p.Volumes {
		copies := snap.VolumesNamed(p.Fork.Namespace, v.Name)
		if len(copies) == 0 || snap.BackupVolume(copies[0].ID) == nil || snap.BackupVolume(copies[0].ID).Restore == nil {
			return fmt.Errorf("the copy of volume %s was deleted", v.Name)
		}
		switch r := snap.BackupVolume(copies[0].ID).Restore; {
		case r.Phase == backup.Restored:
		case r.Problem != "" && time.Since(run.Began) > placeLimit || !r.Pending():
			return fmt.Errorf("the volume %s could not be restored, because %s", v.Name, r.Problem)
		default:
			waiting = operations.Wait("node %s fetches volume %s", copies[0].NodeName, v.Name)
		}
	}
	return waiting
}

func (h *Handlers) startDatabases(ctx context.Context, run *operations.Run, p *plan) error {
	databases, err := p.databases(run.Snapshot())
	if err != nil {
		return err
	}
	for _, job := range databases {
		if err := h.Settings.ForkDatabase(ctx, &p.Fork, job); err != nil {
			return err
		}
	}
	inFork, snap := *run, run.Snapshot()
	inFork.Namespace = p.Fork.Namespace
	for _, name := range p.Databases {
		if err := cmp.Or(inFork.Crash(name), checkRoom(snap, snap.Job(inFork.Namespace, name), run.Began)); err != nil {
			return fmt.Errorf("the copy of %s does not start: %w", name, err)
		}
		if err := h.Settings.AwaitLogin(ctx, &inFork, name); err != nil {
			return err
		}
	}
	return nil
}

// checkRoom fails if no node can run a job that was written at some time.
func checkRoom(snap *state.Snapshot, job *model.Job, since time.Time) error {
	if job == nil || time.Since(since) <= placeLimit {
		return nil
	}
	if why := verdict.PlacementOf(snap, job, time.Now()).Of(job.TaskGroups[0].Name); why.Code != "" {
		return errors.New(why.Cause)
	}
	return nil
}

// release starts some code in the fork, and waits for the outcome. It returns the release if that has failed.
func (h *Handlers) release(ctx context.Context, run *operations.Run, p *plan, c *code, reason string) (failed *apps.Record, err error) {
	own := func() *apps.Record {
		return seq.Find(slices.Values(run.Snapshot().Releases(p.Fork.Namespace, p.Fork.App)), func(r *apps.Record) bool { return r.Reason == reason })
	}
	if own() == nil {
		jobs, err := h.fit(ctx, run, p, &c.Code)
		if err != nil {
			return nil, err
		}
		if err := h.Settings.WriteInFork(ctx, &p.Fork, jobs, reason); err != nil {
			return nil, err
		}
	}
	switch r := own(); {
	case r == nil || r.WasLive(): // without one, the fork runs that code already
		return nil, nil
	case r.Status.Active():
		return nil, operations.Wait("%s is starting", p.Fork.App)
	default:
		return r, nil
	}
}

func (h *Handlers) fit(ctx context.Context, run *operations.Run, p *plan, c *settings.Code) ([]*model.Job, error) {
	jobs, replaced, err := h.Settings.FitToFork(ctx, &p.Fork, c)
	if err != nil || len(replaced) == 0 {
		return jobs, err
	}
	return jobs, run.Say(ctx, "These secrets have random values in the fork: %s. To give it production's: -with-secret NAME, or -with-secrets. "+
		"If one is no secret: steppe env mark -plain.",
		strings.Join(seq.Abridge(replaced, 10), ", "))
}
