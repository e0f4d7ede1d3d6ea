package control

import (
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
)

// maxDroppedVersions bounds the versions that one command drops, so that applying it takes
// milliseconds only.
const maxDroppedVersions = 1024

// HistoryConfig holds the operator's settings for keeping job versions.
type HistoryConfig struct {
	// Interval is the time between checks of all jobs; default 5 m.
	Interval time.Duration
	// Limits of each job; Versions is model.DefaultKeptVersions by default.
	Limits model.HistoryLimits
}

// History drops the job versions that exceed the limits. It checks a job when it gets a new
// version. It checks all jobs when leadership begins and once an interval, to find versions that
// have aged.
//
// The state machine never drops a pinned version (model.VersionPinned), whatever is proposed.
type History struct {
	cfg  HistoryConfig
	next time.Time // time of the next check of all jobs
	jobs map[model.NamespacedID]bool
}

// NewHistory makes the component. Zero fields mean the defaults.
func NewHistory(cfg HistoryConfig) *History {
	if cfg.Interval <= 0 {
		cfg.Interval = 5 * time.Minute
	}
	if cfg.Limits.Versions <= 0 {
		cfg.Limits.Versions = model.DefaultKeptVersions
	}
	return &History{cfg: cfg, jobs: make(map[model.NamespacedID]bool)}
}

// Name implements loop.Component.
func (k *History) Name() string { return "history" }

// Reads implements loop.Component.
func (k *History) Reads() []state.Table { return []state.Table{state.TableJobVersions} }

// Reset implements loop.Component.
func (k *History) Reset(*state.Snapshot) {
	clear(k.jobs)
	k.next = time.Time{}
}

// Observe implements loop.Component.
func (k *History) Observe(changes []state.Change) {
	for i := range changes {
		if v, _ := changes[i].After.(*model.Job); v != nil && changes[i].Before == nil && v.Version > 0 {
			k.jobs[model.NamespacedID{Namespace: v.Namespace, ID: v.ID}] = true
		}
	}
}

// Step implements loop.Component.
func (k *History) Step(now time.Time, snap *state.Snapshot) ([]fsm.Command, time.Time) {
	if !now.Before(k.next) {
		k.next = now.Add(k.cfg.Interval)
		for j := range snap.Jobs(state.Range{}) {
			k.jobs[model.NamespacedID{Namespace: j.Namespace, ID: j.ID}] = true
		}
	}
	var cmds []fsm.Command
	var drop []model.VersionRef
	for _, id := range proposal.SortedJobs(k.jobs) {
		drop = append(drop, k.excess(snap, id, now)...)
	}
	clear(k.jobs)
	for some := range slices.Chunk(drop, maxDroppedVersions) {
		cmds = append(cmds, proposal.Of(&fsm.Collect{Versions: some}))
	}
	return cmds, k.next
}

// excess returns the job's versions to drop.
func (k *History) excess(snap *state.Snapshot, id model.NamespacedID, now time.Time) []model.VersionRef {
	versions := slices.Collect(snap.JobVersions(id.Namespace, id.ID))
	var out []model.VersionRef
	for _, v := range model.ExcessVersions(versions, func(v *model.Job) int64 { return versionSize(snap, v) }, now, k.cfg.Limits) {
		out = append(out, model.VersionRef{Namespace: v.Namespace, JobID: v.ID, Version: v.Version})
	}
	return out
}

// versionSize returns the bytes that a version and its source take in a snapshot.
func versionSize(snap *state.Snapshot, v *model.Job) int64 {
	size := int64(0)
	if b, err := v.MarshalMsg(nil); err == nil {
		size = int64(len(b))
	}
	if s := snap.Submission(v.Namespace, v.ID, v.Version); s != nil && s.Text != nil {
		size += int64(len(s.Text.Source) + len(s.Text.Variables))
		for name, value := range s.Text.VariableFlags {
			size += int64(len(name) + len(value))
		}
	}
	return size
}
