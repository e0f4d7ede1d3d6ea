// Package written is a node's trash for the files that containers have written outside of their volumes. It takes a container's
// writable layer and anonymous volumes by renaming them, so the end of an instance costs the same however much
// it has written.
//
// Invariants:
//
//   - A layer is found only under the ID of its namespace, and only root can reach its files.
//   - A layer that is being read is never removed.
//   - A layer that is removed before its time leaves a record with the reason.
//   - Anonymous volumes that an instance may yet take are removed only when their job is erased.
//   - Only the record of a layer with such volumes is synced. A power cut may leave another layer incomplete.
package written

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/internal/subpath"
	"github.com/steppe-project/steppe/model/apps"
)

// Config is what a Store needs. All fields are required.
type Config struct {
	// Dir is on the file system of the allocations' directories.
	Dir string
	// Disk returns the size of that file system, and whether it is nearly full or full.
	Disk   func() (bytes int64, low, full bool)
	Logger *slog.Logger
}

// Store holds the layers. It is safe for concurrent use.
type Store struct {
	cfg     Config
	mu      sync.Mutex
	entries []*entry // the oldest first
}

// Record describes a layer. It is stored as JSON beside the files.
type Record struct {
	apps.Layer
	Namespace, NamespaceID string
	// Bytes is the room that the files take. It is 0 until the temporary ones are removed.
	Bytes int64
}

// Matches reports whether a request selects the layer's job.
func (r *Record) Matches(q *msg.LayersRequest) bool {
	return r.Namespace == q.Namespace && cmp.Or(r.NamespaceID, q.NamespaceID) == q.NamespaceID && slices.Contains(q.Jobs, r.JobID)
}

// entry is guarded by Store.mu.
type entry struct {
	Record
	readers int
	pruning sync.Once
	// orphaned is set once its job has been erased.
	orphaned bool
	// superseded is set while no instance is going to take its anonymous volumes.
	superseded bool
}

// isAwaited reports whether the layer has the data of an instance that is to start again.
func (e *entry) isAwaited() bool {
	return e.Erased == "" && e.HasVolumes() && !e.superseded && !e.orphaned
}

func (r *Record) isInVolume(name string) bool {
	return slices.ContainsFunc(r.Folders, func(f apps.Folder) bool { return f.Volume && subpath.Within(name, f.Path) })
}

// Open loads the layers that an earlier run of the agent has kept.
func Open(cfg Config) *Store {
	s := &Store{cfg: cfg}
	names, _ := os.ReadDir(cfg.Dir) // it is made with the first layer
	for _, name := range names {
		e := &entry{}
		data, err := os.ReadFile(s.recordPath(name.Name()))
		if err == nil {
			err = json.Unmarshal(data, &e.Record)
		}
		if err != nil || e.ID != name.Name() {
			err = errors.Join(err, os.RemoveAll(filepath.Join(cfg.Dir, name.Name())))
			cfg.Logger.Warn("a container's files in the trash have no readable record, and are removed", "id", name.Name(), "error", err)
			continue
		}
		s.entries = append(s.entries, e)
	}
	slices.SortFunc(s.entries, func(a, b *entry) int { return cmp.Compare(a.EndTime, b.EndTime) })
	return s
}

func (s *Store) recordPath(id string) string { return filepath.Join(s.cfg.Dir, id, "record.json") }
func (s *Store) filesPath(id string) string  { return filepath.Join(s.cfg.Dir, id, "files") }

func (s *Store) save(r *Record) error {
	data, err := json.Marshal(r)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(r.Folders, func(f apps.Folder) bool { return f.Volume }) {
		return durable.WriteFile(s.recordPath(r.ID), data, 0o600)
	}
	draft := s.recordPath(r.ID) + ".draft"
	if err := os.WriteFile(draft, data, 0o600); err != nil {
		return err
	}
	return os.Rename(draft, s.recordPath(r.ID))
}

// Keep takes the writable layer of a container that has ended, whose Folders the record has.
func (s *Store) Keep(layer string, r Record) error {
	r.ID = strings.ToLower(rand.Text()[:8])
	home := filepath.Join(s.cfg.Dir, r.ID)
	if err := os.MkdirAll(home, 0o700); err != nil {
		return err
	}
	err := s.save(&r)
	if err == nil {
		err = os.Rename(layer, s.filesPath(r.ID))
	}
	if err != nil {
		return errors.Join(err, os.RemoveAll(home))
	}
	s.mu.Lock()
	s.entries = append(s.entries, &entry{Record: r})
	s.mu.Unlock()
	if !r.HasVolumes() {
		return nil
	}
	return errors.Join(durable.SyncDir(home), durable.SyncDir(s.cfg.Dir))
}

// Keys returns the value of apps.AttrWritten.
func (s *Store) Keys() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	var keys []string
	for _, e := range s.entries {
		keys = append(keys, apps.WrittenKey(e.Namespace, e.JobID))
		if e.HasVolumes() || len(e.WaitingData()) > 0 {
			keys = append(keys, apps.WrittenKey(e.Namespace, e.Instance))
		}
	}
	slices.Sort(keys)
	return strings.Join(slices.Compact(keys), " ")
}

// List returns the layers that a request selects.
func (s *Store) List(q *msg.LayersRequest) (layers []*apps.Layer) {
	s.mu.Lock()
	for _, e := range s.entries {
		if e.Matches(q) {
			layers = append(layers, new(e.Layer))
		}
	}
	s.mu.Unlock()
	for _, l := range layers {
		if q.Path != "" && !l.IsTaken(q.Path) {
			l.Folders = Survey(s.filesPath(l.ID), q.Path)
		}
	}
	return layers
}

// prune removes a layer's temporary files, and measures the rest. Anonymous volumes stay whole. A second caller waits for the first.
func (s *Store) prune(e *entry) {
	e.pruning.Do(func() {
		const blockBytes = 4 << 10
		top, bytes := s.filesPath(e.ID), int64(blockBytes)
		_ = filepath.WalkDir(top, func(name string, file fs.DirEntry, err error) error { // what cannot be read is not counted
			if err != nil {
				return nil
			}
			at := strings.TrimPrefix(name, top)
			if isTemporary(at) && !e.isInVolume(at) && os.RemoveAll(name) == nil {
				if file.IsDir() {
					return fs.SkipDir
				}
				return nil
			}
			if info, err := file.Info(); err == nil {
				bytes += max(info.Size(), blockBytes)
			}
			return nil
		})
		s.mu.Lock()
		defer s.mu.Unlock()
		e.Bytes = bytes
		s.saveOrLog(e)
	})
}

func (s *Store) saveOrLog(e *entry) {
	if err := s.save(&e.Record); err != nil {
		s.cfg.Logger.Warn("cannot update the record of a container's files in the trash", "id", e.ID, "error", err)
	}
}
