package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	engine "github.com/steppe-project/steppe/drivers/storage/backup"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/backup"
)

var errNotYet = errors.New("the run had not saved it yet")

// startSets creates an outcome for each volume to back up, and starts the backups that are due and not yet running. A set is a
// group of volumes that must be saved together.
func (r *run) startSets(ctx context.Context, first bool) {
	snap := r.cfg.Store.Snapshot()
	isBusy := func(v *model.HostVolume) bool {
		_, ok := r.busy[v.ID]
		return ok
	}
	r.outcomes = nil
	for _, set := range setsOf(snap, included(snap)) {
		due := !r.partial || slices.ContainsFunc(set, func(v *model.HostVolume) bool { return owed(snap, v) })
		for _, v := range set {
			o := &outcome{volume: v}
			if due {
				o.err = errNotYet
			}
			r.outcomes = append(r.outcomes, o)
		}
		if !due || slices.ContainsFunc(set, isBusy) {
			continue
		}
		for _, v := range set {
			r.busy[v.ID] = first
		}
		r.workers.Go(func() {
			select {
			case r.finished <- r.saveSet(ctx, set):
			case <-ctx.Done():
			}
		})
	}
}

// collect stores the outcomes of one finished group of volumes, and of all other groups that have finished meanwhile, so that a
// single write records them all.
func (r *run) collect(set []*outcome) {
	for {
		for _, o := range set {
			delete(r.busy, o.volume.ID)
			if i := slices.IndexFunc(r.outcomes, func(old *outcome) bool { return old.volume.ID == o.volume.ID }); i >= 0 {
				r.outcomes[i] = o
			}
		}
		select {
		case set = <-r.finished:
		default:
			return
		}
	}
}

// saveSet saves a group of related volumes, either all or none, so that their newest backups are always from the same instant.
func (r *run) saveSet(ctx context.Context, set []*model.HostVolume) []*outcome {
	parts, err := r.saveInTurn(ctx, set)
	if err != nil {
		if len(set) > 1 {
			err = fmt.Errorf("%w (%d volumes share a writer, and are only saved together)", err, len(set))
		}
		return seq.Map(set, func(v *model.HostVolume) *outcome { return &outcome{volume: v, tried: true, err: err} })
	}
	return seq.Map(parts, func(p *part) *outcome {
		return &outcome{volume: &p.start.Volume, tried: true, result: p.result, set: p.start.Set, base: p.base}
	})
}

func (r *run) saveInTurn(ctx context.Context, set []*model.HostVolume) ([]*part, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	admit, endTransfer := r.turns.transfer(ctx, set[0].Namespace)
	defer endTransfer()
	// A before_backup command may take an hour, so a set that has one takes a transfer slot only when the node first uses the store.
	if !slices.ContainsFunc(set, func(v *model.HostVolume) bool { return v.Policy != nil && len(v.Policy.BeforeBackup) > 0 }) {
		if err := admit(); err != nil {
			return nil, err
		}
	}
	end, err := r.turns.begin(ctx, set[0].Namespace)
	if err != nil {
		return nil, err
	}
	defer end()
	op := &operation{Handlers: r.Handlers, site: r.site, doing: "saving", admit: admit}
	if op.parts, err = backupParts(r.cfg.Store.Snapshot(), set); err != nil {
		return nil, err
	}
	// If the destination is a directory, open a separate connection for these volumes. A failure while writing a pack file
	// closes the connection, and must not affect other backups.
	if r.site.at.IsDirectory() {
		if op.site, err = r.open(ctx, r.config); err != nil {
			return nil, err
		}
	}
	if err := r.mayWrite(ctx, op.site, r.config); err != nil {
		return nil, err
	}
	logID := ""
	if len(op.parts) == 1 {
		logID = r.prepareBase(ctx, op.parts[0])
	}
	if err := op.run(ctx); err != nil {
		r.full.CompareAndSwap(false, op.full.Load())
		return nil, err
	}
	for _, p := range op.parts {
		v := &p.start.Volume
		if now := r.cfg.Store.Snapshot().Volume(v.ID); now != nil && fsm.EpochOf(now) != fsm.EpochOf(v) {
			return nil, fmt.Errorf("it has left node %s meanwhile", v.NodeName)
		}
		if err := checkStored(ctx, op.site, v, p.result.BackupID); err != nil {
			return nil, err
		}
		p.base = r.linkBase(ctx, p, logID)
	}
	return op.parts, nil
}

// backupParts looks the volumes up again, because they may have moved while they waited for their turn.
func backupParts(snap *state.Snapshot, set []*model.HostVolume) (parts []*part, err error) {
	for _, before := range set {
		v := snap.Volume(before.ID)
		switch {
		case v == nil || v.State != model.VolumeReady:
			err = errors.New("it is being deleted") // its node would mistake it for a volume that has not been used yet
		case len(parts) > 0 && v.NodeID != parts[0].start.Volume.NodeID:
			err = errors.New("it is on another node than the others now")
		default:
			err = unavailable(snap, v)
		}
		if err != nil && len(set) > 1 {
			err = fmt.Errorf("volume %q: %w", before.Name, err)
		}
		if err != nil {
			return nil, err
		}
		start := &msg.CopyStart{Op: msg.CopyBackup, Volume: withPresentPath(snap, *v)}
		parts = append(parts, &part{start: start, repository: engine.VolumeRepository(v.ID)})
	}
	join(parts)
	return parts, nil
}

// checkStored verifies that a backup exists before a run records it. Otherwise older, good backups would be pruned in favor of a missing one.
func checkStored(ctx context.Context, s *site, v *model.HostVolume, id string) error {
	if _, ok := engine.TimeOf(id); !ok {
		return fmt.Errorf("node %s has not named its backup", v.NodeName)
	}
	return s.Repository(engine.VolumeRepository(v.ID)).Verify(ctx, id, false)
}

// withPresentPath returns a volume with the path that its node currently uses. For a static volume, the node's configuration
// decides that path.
func withPresentPath(snap *state.Snapshot, v model.HostVolume) model.HostVolume {
	if n := snap.Node(v.NodeID); v.Static && n != nil && n.HostVolumes[v.Name] != nil {
		v.HostPath = filepath.Clean(n.HostVolumes[v.Name].Path)
	}
	return v
}

// describe returns the volume entries for the backup run's record. A volume that got no new backup is listed with its last good one.
func (r *run) describe() []engine.RunVolume {
	lastGood := map[string]engine.RunVolume{}
	for _, run := range r.ownLast(r.earlier) {
		for _, v := range run.Volumes {
			if v.BackupID != "" {
				lastGood[v.ID] = v
			}
		}
	}
	var out []engine.RunVolume
	r.failed = 0
	for _, o := range r.outcomes {
		v, entry := o.volume, lastGood[o.volume.ID]
		entry.Stored, entry.Earlier = 0, entry.BackupID != ""
		if o.result != nil {
			entry = engine.RunVolume{BackupID: o.result.BackupID, At: o.result.At, Files: o.result.Files, Size: o.result.Size, Stored: o.result.Transferred}
			entry.Set, entry.Paused, entry.Base = o.set, time.Duration(o.result.Paused), o.base
		}
		entry.ID, entry.Namespace, entry.Name = v.ID, v.Namespace, v.Name
		entry.NodeID, entry.NodeName, entry.HostPath = v.NodeID, v.NodeName, v.HostPath
		entry.Problem = problem(o.err)
		if o.err != nil {
			r.failed++
		}
		out = append(out, entry)
	}
	return out
}

// ownLast orders runs so that this cluster's, and those that it was restored from, come last. A cluster that had the address
// in between has other data under the same volume IDs.
func (r *run) ownLast(runs []*engine.Run) []*engine.Run {
	restored := cmp.Or(r.config.Recovery, &backup.Recovery{}).RunID
	own := func(run *engine.Run) bool { return run.ClusterID == r.clusterID() || run.ID == restored }
	return slices.Concat(slices.DeleteFunc(slices.Clone(runs), own), seq.Select(runs, own))
}
