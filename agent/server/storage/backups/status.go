package backups

import (
	"cmp"
	"context"
	"path"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/gossip"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/postgres"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/backup"
	"github.com/steppe-project/steppe/model/verdict"
)

func meta(snap *state.Snapshot) msg.QueryMeta {
	return msg.QueryMeta{Index: max(snap.Index(), 1), KnownLeader: true}
}

// mayRead reports whether a caller may see a volume's backups. Those that another cluster has made are for management tokens.
func mayRead(who *acl.Principal, snap *state.Snapshot, v *backup.Volume) bool {
	own := snap.Volume(v.ID) != nil || v.Record != nil && snap.Reaches(who, v.Namespace, v.NamespaceID, v.Record.CreateIndex)
	return who.Management || own && who.May(acl.Namespace, v.Namespace, acl.HostVolumeRead)
}

func isDamaged(p backup.Point) bool { return p.Damaged }

// view converts a volume's backup record to the form used in API responses.
func (h *Handlers) view(snap *state.Snapshot, v backup.Volume) *backup.Volume {
	now := snap.Volume(v.ID)
	v.Record, v.Deleted = nil, now == nil
	if now != nil {
		v.NodeName = now.NodeName
	}
	if now == nil || v.LocalOf(now).Tried == 0 {
		v.Local = nil
	}
	if i := slices.IndexFunc(v.Warnings, postgres.LacksData); i >= 0 {
		v.Unsaved = v.Warnings[i]
	}
	if now != nil {
		describeExposure(&v, verdict.Exposure(snap, now, h.cfg.Now()))
	}
	if savedAsFormerPrimary(snap, &v) && v.Restore.Job == "" {
		v.Restore = new(*v.Restore)
		v.Restore.Job, v.Restore.Problem = snap.DatabaseOn(now).ID, "only its former primary has backups"
	}
	v.DamagedPoints = seq.Select(v.Points, isDamaged)
	if p, ok := h.progress.Load(v.ID); ok {
		v.Progress = p.(*backup.Progress)
	}
	return &v
}

// describeExposure adds the findings that a client cannot derive from the record.
func describeExposure(v *backup.Volume, found []verdict.Finding) {
	for _, f := range found {
		switch f.Code {
		case verdict.LogStuck:
			v.Unsaved, v.Warnings = f.Cause, append([]string{f.Cause}, v.Warnings...)
		case verdict.LogBaseless:
			v.Unsaved, v.Warnings = cmp.Or(v.Unsaved, f.Cause), append(slices.Clip(v.Warnings), f.Cause)
		case verdict.OneMachine, verdict.TrialFailed:
			v.Unsaved = cmp.Or(v.Unsaved, f.String())
		}
	}
}

// recordOf returns the record of a volume, which is empty before its first backup.
func recordOf(snap *state.Snapshot, v *model.HostVolume) *backup.Volume {
	return cmp.Or(snap.BackupVolume(v.ID), &backup.Volume{ID: v.ID, Namespace: v.Namespace, Name: v.Name})
}

func byName(a, b *backup.Volume) int {
	return cmp.Or(cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Name, b.Name), cmp.Compare(a.NodeName, b.NodeName))
}

func (h *Handlers) status(ctx context.Context, _ *msg.StatusRequest) (*msg.BackupStatusResponse, error) {
	saving, verifying := h.saving.Load(), h.verifying.Load() // read before the state, so that finished work is visible in it
	snap, err := h.current(ctx)
	if err != nil {
		return nil, err
	}
	who := rpc.PrincipalOf(ctx)
	out := &backup.Status{Config: public(snap.BackupConfig()), OnHold: snap.SchedulerConfig().RestoreHold, Saving: saving, Verifying: verifying}
	for run := range snap.BackupRuns() {
		out.LastRun = run
	}
	if snap.BackupConfig().Follows() {
		out.DataAt, out.LookedAt = dataAt(snap), h.lookedAt.Load()
	}
	records := slices.Collect(seq.Filter(snap.BackupVolumes(), func(v *backup.Volume) bool {
		now := snap.Volume(v.ID)
		return (now == nil || !now.BackedUp()) && (v.Restore.Pending() || slices.ContainsFunc(v.Points, isDamaged))
	}))
	for _, v := range included(snap) {
		records = append(records, recordOf(snap, v))
	}
	absent := h.absentDestination(snap)
	for _, v := range records {
		if !mayRead(who, snap, v) {
			out.Hidden++
			continue
		}
		shown := h.view(snap, *v)
		shown.Points, shown.Problem = shown.Points[:min(len(shown.Points), 1)], cmp.Or(shown.Problem, absent)
		if shown.Local != nil {
			shown.Local = new(*shown.Local)
			shown.Local.Points = shown.Local.Points[:min(len(shown.Local.Points), 1)]
		}
		out.Volumes = append(out.Volumes, shown)
	}
	slices.SortFunc(out.Volumes, byName)
	all := append(uncovered(snap), h.uncoveredOfImages(ctx, snap)...)
	out.Uncovered = seq.Select(all, func(u backup.Uncovered) bool { return who.May(acl.Namespace, u.Namespace, acl.HostVolumeRead) })
	out.Hidden += len(all) - len(out.Uncovered)
	return &msg.BackupStatusResponse{QueryMeta: meta(snap), Status: out}, nil
}

// absentDestination says so if the backups are in a directory of a machine that is down or has left.
func (h *Handlers) absentDestination(snap *state.Snapshot) string {
	c := snap.BackupConfig()
	if c == nil || c.Destination.MachineID == "" || c.Follows() {
		return ""
	}
	id := c.Destination.MachineID
	if n := snap.Node(id); n != nil && n.Status == model.NodeStatusReady {
		return ""
	}
	if slices.ContainsFunc(h.cfg.Members(), func(m gossip.Member) bool { return m.ID == id && m.Status == gossip.StatusAlive }) {
		return ""
	}
	return "the machine with its backups is down or gone"
}

func (h *Handlers) listRuns(ctx context.Context, _ *msg.StatusRequest) (*msg.BackupRunsResponse, error) {
	snap, err := h.current(ctx)
	if err != nil {
		return nil, err
	}
	runs := slices.Collect(snap.BackupRuns())
	slices.Reverse(runs)
	return &msg.BackupRunsResponse{QueryMeta: meta(snap), Runs: runs}, nil
}

func (h *Handlers) listVolumes(ctx context.Context, r *msg.BackupVolumeQuery) (*msg.BackupVolumesResponse, error) {
	snap, err := h.current(ctx)
	if err != nil {
		return nil, err
	}
	out := &msg.BackupVolumesResponse{QueryMeta: meta(snap)}
	who := rpc.PrincipalOf(ctx)
	for _, v := range matching(who, snap, r.RequestNamespace(), r.Volume) {
		shown := h.view(snap, *v)
		if now := snap.Volume(v.ID); now != nil && now.PluginID == "" && r.Volume != "" {
			shown.UntiedJobs = untiedJobs(who, snap, now)
		}
		out.Volumes = append(out.Volumes, shown)
	}
	slices.SortFunc(out.Volumes, byName)
	return out, nil
}

// matching returns the backup records in a namespace that the caller may read and that match a text. The text is first tried as
// NODE:/PATH or as a volume name, and then as a prefix of a volume ID.
func matching(who *acl.Principal, snap *state.Snapshot, namespace, text string) []*backup.Volume {
	all := slices.Collect(snap.BackupVolumes())
	for v := range snap.Volumes(state.Range{}) {
		if snap.BackupVolume(v.ID) == nil {
			all = append(all, recordOf(snap, v))
		}
	}
	all = seq.Select(all, func(v *backup.Volume) bool {
		return (namespace == model.AllNamespaces || v.Namespace == namespace) && mayRead(who, snap, v)
	})
	if node, dir, ok := nodeAndPath(text); ok {
		return seq.Select(all, func(v *backup.Volume) bool {
			// Of another cluster's volume, only the names are known.
			at := cmp.Or(snap.Volume(v.ID), v.Record, &model.HostVolume{NodeName: v.NodeName})
			onNode := at.NodeName == node || len(node) >= shortID && strings.HasPrefix(at.NodeID, node)
			return onNode && (at.HostPath == dir || v.Name == pathName(dir))
		})
	}
	named := seq.Select(all, func(v *backup.Volume) bool { return v.Name == text })
	if len(named) > 0 || text != "" && len(text) < shortID {
		return named
	}
	return seq.Select(all, func(v *backup.Volume) bool { return strings.HasPrefix(v.ID, text) })
}

// nodeAndPath splits NODE:/PATH.
func nodeAndPath(text string) (node, dir string, ok bool) {
	node, dir, _ = strings.Cut(text, ":")
	return node, path.Clean(dir), path.IsAbs(dir)
}

// shortID is the minimum length of an ID prefix, so that a mistyped name does not match another volume's ID.
const shortID = 8
