package lost

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/apps/replicas"
	"github.com/steppe-project/steppe/agent/server/storage/restores"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/backup"
	"github.com/steppe-project/steppe/model/copies"
	"github.com/steppe-project/steppe/model/loss"
	"github.com/steppe-project/steppe/model/replica"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/verdict"
)

// survey adds to a plan how the volumes of its node come back.
func (h *Handlers) survey(ctx context.Context, snap *state.Snapshot, p *loss.Plan, empty bool) error {
	seen := map[string]bool{}
	for v := range snap.Volumes(state.Range{}) {
		if v.NodeID != p.NodeID || v.State != model.VolumeReady || seen[v.ID] {
			continue
		}
		if repos.IsFork(snap.Namespace(v.Namespace)) { // it is deleted once the node is removed
			continue
		}
		set := copies.Together(snap, v)
		for _, member := range set.Volumes {
			seen[member.ID] = true
		}
		if slices.ContainsFunc(set.Users, func(u copies.User) bool { return u.Job.OnEveryNode() }) {
			p.PerNode = append(p.PerNode, dataOf(snap, set, set.Volumes))
		} else {
			p.Data = append(p.Data, h.choose(ctx, snap, set, empty || verdict.IsDisposable(snap.Namespace(v.Namespace)))...)
		}
	}
	slices.SortFunc(p.Data, func(a, b loss.Data) int {
		return cmp.Or(cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Volumes[0].Name, b.Volumes[0].Name))
	})
	return ctx.Err()
}

// choose returns the newest copy of a set that can be used. If backups have only a part of the set, the rest is a second item.
func (h *Handlers) choose(ctx context.Context, snap *state.Snapshot, set *copies.Set, empty bool) []loss.Data {
	live, pair := dataOf(snap, set, set.Volumes), snap.PairOn(set.Volumes[0])
	switch {
	case set.IsOfMembers():
		return []loss.Data{ofPeers(snap, set, live, empty)}
	case pair != nil:
		live = h.ofReplica(snap, pair, live)
	case set.Obstacle != "":
		live.Problem = fmt.Sprintf("it is a path of that machine. If it has a backup, name its new node: steppe %s", restoreCommand(live))
		return []loss.Data{live}
	default:
		live = h.ofStandby(ctx, snap, live)
	}
	if pair.IsSpare(set.Volumes[0].ID) {
		return []loss.Data{live}
	}
	if isAutomatic(live) {
		return []loss.Data{outOfReach(snap, pair, live)}
	}
	saved := seq.Select(set.Volumes, func(v *model.HostVolume) bool { return h.cfg.Backups.HasBackup(ctx, v) })
	var items []loss.Data
	if len(saved) > 0 {
		items = append(items, h.ofBackup(ctx, snap, dataOf(snap, set, saved)))
	}
	if live.Source != "" && (len(saved) < len(set.Volumes) || live.At >= items[0].At) {
		return []loss.Data{outOfReach(snap, pair, live)}
	}
	if rest := seq.Select(set.Volumes, func(v *model.HostVolume) bool { return !slices.Contains(saved, v) }); len(rest) > 0 {
		d := dataOf(snap, set, rest)
		switch {
		case live.Problem != "": // a copy that is out of reach may come back, so it is not given up
			d.Problem = live.Problem
		case pair != nil:
			d.Problem = "it has no backup, and its replica has no copy yet. Delete the database, and create it again"
		case empty:
			d.Source = loss.Empty
		default:
			d.Problem = "it has no replica, standby or backup. With -empty, its jobs start without that data"
		}
		items = append(items, d)
	}
	return items
}

// ofPeers lets a member of a group that replicates itself come back empty. A backup of its own would contradict what it has promised
// to the others. Without a majority, those cannot take it in.
func ofPeers(snap *state.Snapshot, set *copies.Set, d loss.Data, empty bool) loss.Data {
	job, g, lost := set.Users[0].Job, set.Users[0].Group, set.Volumes[0]
	name, _, _ := strings.Cut(lost.Name, "[")
	isKept := func(v *model.HostVolume) bool { return v.NodeID != lost.NodeID && snap.Node(v.NodeID) != nil }
	left := 0
	for i := range g.Count {
		if slices.ContainsFunc(snap.VolumesNamed(lost.Namespace, fmt.Sprintf("%s[%d]", name, i)), isKept) {
			left++
		}
	}
	switch {
	case left >= g.Enough():
		d.Source = loss.Peers
	case empty:
		d.Source = loss.Empty
	default:
		d.Problem = fmt.Sprintf("only %d of the %d members of %s have their data, which is no majority. Recover them as the manual of its software says, "+
			"and then give -empty. Or take all back to their backups: steppe %s", left, g.Count, job.ID, restoreCommand(d))
	}
	return d
}

// dataOf describes some volumes of a set.
func dataOf(snap *state.Snapshot, set *copies.Set, volumes []*model.HostVolume) loss.Data {
	d := loss.Data{Namespace: volumes[0].Namespace, Jobs: set.Jobs()}
	d.Apps = seq.Map(set.Users, func(u copies.User) string { return apps.NameOf(u.Job) })
	for _, v := range volumes {
		d.Volumes = append(d.Volumes, loss.Volume{ID: v.ID, Name: v.Name})
		d.Apps = append(d.Apps, restores.UsersOf(snap, v.Namespace, v.Name)...)
	}
	d.Apps = slices.Compact(slices.Sorted(slices.Values(d.Apps)))
	return d
}

func restoreCommand(d loss.Data) string {
	if len(d.Jobs) > 0 {
		return "job restore " + hint.InNamespace(d.Namespace, "-node NODE "+d.Jobs[0])
	}
	return "volume restore " + hint.InNamespace(d.Namespace, fmt.Sprintf("-node NODE %.8s", d.Volumes[0].ID))
}

func (h *Handlers) ofReplica(snap *state.Snapshot, p *replica.Pair, d loss.Data) loss.Data {
	d.Jobs = []string{p.Name}
	isFormerPrimary := func(r replica.Retired) bool { return r.VolumeID == d.Volumes[0].ID && r.Keep }
	switch fallback := replicas.Fallback(snap, p); {
	case p.Primary.VolumeID != d.Volumes[0].ID:
		d.Source = loss.Replica
		if slices.ContainsFunc(p.Retired, isFormerPrimary) && p.Takeover != nil {
			d.At, d.Asynchronous = p.Takeover.LostSince, p.Asynchronous
		}
	case fallback.Current:
		d.Source, d.Asynchronous = loss.Replica, fallback.Asynchronous
	case fallback.Exists():
		d.Source, d.At = loss.Replica, fallback.At
		// A replica that was catching up has more than its record says.
		if l := snap.OpenLog(p.Namespace, p.Name); l != nil && fallback.Member == p.Replica && h.cfg.ReplicaPosition(p) >= l.End {
			d.At = max(d.At, l.Through)
		}
	}
	return d
}

// outOfReach puts a problem in place of a replica whose machine is down. It may come back, so no older copy is used. p may be nil.
func outOfReach(snap *state.Snapshot, p *replica.Pair, d loss.Data) loss.Data {
	if p == nil {
		return d
	}
	if why := replicas.Unreachable(snap, replicas.Fallback(snap, p)); why != "" {
		d.Source, d.At, d.Problem = "", 0, why
	}
	return d
}

func (h *Handlers) ofStandby(ctx context.Context, snap *state.Snapshot, d loss.Data) loss.Data {
	if !verdict.Standby(snap, snap.Volume(d.Volumes[0].ID)).Exists() {
		return d
	}
	p, err := h.promote(ctx, d, true)
	if err != nil {
		d.Problem = err.Error()
		return d
	}
	d.Source, d.At = loss.Standby, p.At
	return d
}

func (h *Handlers) promote(ctx context.Context, d loss.Data, dryRun bool) (*copies.Promotion, error) {
	r := &msg.VolumePromoteRequest{WriteOptions: msg.WriteOptions{Namespace: d.Namespace}, ID: d.Volumes[0].ID, DryRun: dryRun, AcceptLoss: true}
	out, err := msg.VolumePromote.Call(ctx, h.cfg.Caller, r)
	if err != nil {
		return nil, err
	}
	return &out.Promotion, nil
}

func (h *Handlers) ofBackup(ctx context.Context, snap *state.Snapshot, d loss.Data) loss.Data {
	plan, err := h.restore(ctx, snap, d, true)
	if err != nil {
		d.Problem = err.Error()
		return d
	}
	d.Source, d.At = loss.Backup, slices.Min(seq.Map(plan.Volumes, func(p backup.RestorePlan) int64 { return p.Restore.DataAt() }))
	return d
}

func (h *Handlers) restore(ctx context.Context, snap *state.Snapshot, d loss.Data, dryRun bool) (*backup.JobRestorePlan, error) {
	volumes := seq.Map(d.Volumes, func(v loss.Volume) *model.HostVolume { return snap.Volume(v.ID) })
	if slices.Contains(volumes, nil) {
		return nil, model.Errorf(model.CodeConflict, "one of %s was deleted", volumeNames(d))
	}
	n, why, err := h.cfg.Place(ctx, volumes[0])
	if err != nil {
		return nil, err
	}
	if n == nil {
		return nil, model.Errorf(model.CodeConflict, "it has a backup, but %s", why)
	}
	job := cmp.Or(strings.Join(d.Jobs[:min(len(d.Jobs), 1)], ""), volumes[0].Name)
	return h.cfg.Backups.RestoreLost(ctx, volumes, backup.JobRestoreRequest{Job: job, NodeID: n.ID, DryRun: dryRun})
}
