package query

import (
	"cmp"
	"context"
	"iter"
	"slices"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/verdict"
)

func (q *Queries) volumes(ctx context.Context, r *msg.VolumeQuery) (*msg.VolumesResponse, error) {
	return run(ctx, q, &r.QueryOptions, table(state.TableVolumes, state.TableVolumeCopies),
		func(snap *state.Snapshot) (result[msg.VolumesResponse], error) {
			rows := func(yield func(*model.HostVolume) bool) {
				for v := range permitted(ctx, msg.VolumeList.Needs, volumesAround(snap, r)) {
					asked := cmp.Or(r.ID, v.ID) == v.ID && cmp.Or(r.NodeID, v.NodeID) == v.NodeID && cmp.Or(r.NodePool, v.NodePool) == v.NodePool
					if asked && cmp.Or(r.Name, v.Name) == v.Name && !yield(volumeView(snap, *v, r.ID != "")) {
						return
					}
				}
			}
			list, next, err := page(rows, &r.QueryOptions, nil, func(v *model.HostVolume) string { return v.ID })
			return result[msg.VolumesResponse]{&msg.VolumesResponse{Volumes: list}, tableIndex(snap, state.TableVolumes, state.TableVolumeCopies), next}, err
		})
}

// volumesAround yields at least the volumes that a query asks for, from its token on.
func volumesAround(snap *state.Snapshot, r *msg.VolumeQuery) iter.Seq[*model.HostVolume] {
	span := state.Range{Namespace: namespaceOf(&r.QueryOptions), Prefix: cmp.Or(r.ID, r.Prefix), From: state.Key{ID: r.NextToken}, Reverse: r.Reverse}
	isWholeNamespace := span.Namespace != "" && span == state.Range{Namespace: span.Namespace}
	if r.Name != "" && isWholeNamespace {
		return slices.Values(snap.VolumesNamed(span.Namespace, r.Name))
	}
	return snap.Volumes(span)
}

// volumeView returns the volume with its state derived from its node and, if claims is set, with the allocations
// that use it.
func volumeView(snap *state.Snapshot, v model.HostVolume, claims bool) *model.HostVolume {
	v.Problem = snap.MissingData(&v)
	if n := snap.Node(v.NodeID); n == nil || n.Status != model.NodeStatusReady || v.Problem != "" {
		v.State = model.VolumeUnavailable
	}
	row := snap.VolumeCopies(v.ID)
	v.Move, v.Standby = row.Move, row.Standby
	if saved := snap.BackupVolume(v.ID); saved != nil {
		v.BackupProblem = cmp.Or(saved.Problem, saved.Damage)
		if last := verdict.NewestWhole(saved); last != nil {
			v.LastBackup = last.At
		}
	}
	if c := snap.BackupConfig(); c != nil && c.Saving.Problem != "" && !c.Settings.Disabled && v.BackedUp() {
		v.BackupProblem = "the cluster's last backup has failed: see steppe backup status"
	}
	if claims {
		for a := range snap.Claimants(&v) {
			v.Allocations = append(v.Allocations, a.Stub(false, false))
		}
	}
	return &v
}
