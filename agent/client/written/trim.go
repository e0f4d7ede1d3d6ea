package written

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/apps"
)

const (
	// The trash takes at most a diskShare-th of its disk, and has at most maxLayers with files.
	diskShare = 10
	maxLayers = 1000
	// handoverTime is how long the last layer of an instance may exceed the bound, because its successor may be about to take it.
	handoverTime = 15 * time.Minute
)

// Trim removes the layers that have expired, and then others until the trash is within its bound and the disk has room.
// Only one goroutine may call it.
func (s *Store) Trim(now time.Time) {
	s.mu.Lock()
	unmeasured := slices.DeleteFunc(slices.Clone(s.entries), func(e *entry) bool { return e.Bytes > 0 || e.isAwaited() })
	s.mu.Unlock()
	for _, e := range unmeasured {
		s.prune(e)
	}
	for {
		gone := s.dropOne(now)
		if gone == "" {
			return
		}
		if err := os.RemoveAll(gone); err != nil {
			s.cfg.Logger.Error("cannot remove a container's files from the trash", "error", err)
		}
	}
}

// Kept lists all layers.
func (s *Store) Kept() []msg.KeptLayer {
	s.mu.Lock()
	defer s.mu.Unlock()
	return seq.Map(s.entries, func(e *entry) msg.KeptLayer {
		kept := msg.KeptLayer{ID: e.ID, Namespace: e.Namespace, JobID: e.JobID, JobIndex: e.JobIndex}
		if e.HasVolumes() {
			kept.Instance, kept.AllocID = e.Instance, e.AllocID
		}
		return kept
	})
}

// Orphan takes the servers' answer about the layers. The next Trim acts on it.
func (s *Store) Orphan(answer *msg.KeptLayers) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range s.entries {
		e.orphaned = slices.ContainsFunc(answer.Layers, func(l msg.KeptLayer) bool { return l.ID == e.ID })
		e.superseded = slices.Contains(answer.Superseded, e.ID)
	}
}

// dropOne gives up one layer or record, and returns the path to remove. It returns "" if all may stay.
func (s *Store) dropOne(now time.Time) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.entries) == 0 {
		return ""
	}
	if i := s.outdated(now); i >= 0 {
		id := s.entries[i].ID
		s.entries = slices.Delete(s.entries, i, i+1)
		return filepath.Join(s.cfg.Dir, id)
	}
	e, why := s.victim(now)
	if e == nil {
		return ""
	}
	e.Erased = why
	s.saveOrLog(e)
	s.cfg.Logger.Warn("a container's files leave the trash early, because "+why, "namespace", e.Namespace, "instance", e.Instance, "bytes", e.Bytes)
	return s.filesPath(e.ID)
}

// outdated returns the index of an entry that has expired or is orphaned, or whose job has a newer record of erased files, or -1.
func (s *Store) outdated(now time.Time) int {
	erased := map[[2]string]bool{}
	for i, e := range slices.Backward(s.entries) {
		expired := e.orphaned || !e.isAwaited() && now.Sub(time.Unix(0, e.EndTime)) > apps.WrittenRetention
		if expired && e.readers == 0 || e.Erased != "" && erased[e.job()] {
			return i
		}
		erased[e.job()] = erased[e.job()] || e.Erased != ""
	}
	return -1
}

func (e *entry) job() [2]string { return [2]string{e.NamespaceID + e.Namespace, e.JobID} }

// victim returns the layer that has to give way and the reason, or nil. It is one of the job that takes the most room, so that
// no job pushes out another's files: one that was taken, or else the oldest.
func (s *Store) victim(now time.Time) (chosen *entry, why string) {
	disk, low, full := s.cfg.Disk()
	bound := disk / diskShare
	var total int64
	var candidates []*entry // the newest first
	room, hasLater := map[[2]string]int64{}, map[[3]string]bool{}
	for _, e := range slices.Backward(s.entries) {
		instance := [3]string{e.Namespace, e.Instance, e.Task}
		isFresh := !hasLater[instance] && now.Sub(time.Unix(0, e.EndTime)) < handoverTime
		hasLater[instance] = true
		if e.Erased != "" || e.isAwaited() || isFresh && !full {
			continue
		}
		bytes := max(e.Bytes, bound/maxLayers)
		total += bytes
		room[e.job()] += bytes
		if e.readers == 0 {
			candidates = append(candidates, e)
		}
	}
	switch {
	case low:
		why = "the node's disk was nearly full"
	case total > bound:
		why = fmt.Sprintf("the node's trash had reached its limit of %s", humanize.IBytes(uint64(bound)))
	default:
		return nil, ""
	}
	for _, e := range candidates {
		switch {
		case chosen == nil, room[e.job()] > room[chosen.job()]:
			chosen = e
		case e.job() == chosen.job() && (len(e.Waiting()) == 0 || len(chosen.Waiting()) > 0):
			chosen = e
		}
	}
	return chosen, why
}
