// Package pastlogs keeps the logs of collected allocations in compressed archives, and searches them together with the logs
// of the allocations that are still on the node.
//
// Contract and invariants:
//
//   - An archive is complete and on disk before Keep returns, and is never written again.
//   - It says whose logs it has, so a search needs nothing from the servers.
//   - What a limit has deleted is remembered by job, and named in the answers that lack it.
//   - The namespace that holds most gives way first, and in it the job that holds most.
//   - No encoder, decoder or buffer outlives a call.
//
// Example:
//
//	s := pastlogs.New(pastlogs.Config{Dir: dir, MaxAge: week, MaxBytes: 1 << 30, Short: short, Logger: log})
//	err := s.Keep(ctx, pastlogs.Live{Instance: pastlogs.Describe(alloc, job), Root: root})
//	err = s.Search(ctx, request, live, send)
package pastlogs

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/logsearch"
)

const (
	// maxArchives and maxLosses bound the memory of a store.
	maxArchives = 10_000
	maxLosses   = 1000
	// lossMemory is how long a loss is remembered after its logs would have expired.
	lossMemory = 30 * 24 * time.Hour
	lossesFile = "dropped.json"
	suffix     = ".zst"
)

// Why logs were dropped. These complete a sentence, and are stored.
const (
	tooOld     = "they were older than client.logs_max_age"
	tooLarge   = "they did not fit into client.logs_max_mb"
	diskFull   = "the disk was nearly full"
	unreadable = "they could not be archived: see the agent's log"
)

// Config is what a Store needs. All fields are required.
type Config struct {
	Dir      string
	MaxAge   time.Duration
	MaxBytes int64
	// Short reports whether the disk is so full that archives must give way.
	Short  func() bool
	Logger *slog.Logger
}

// Owner says who may read logs, and by which names they are found.
type Owner struct {
	Namespace, App string
	// Job is the parent of a launch. It is empty if the job is not known any more.
	Job string
	// NamespaceID, or else the allocation's CreateIndex, tells its namespace from others of the same name.
	NamespaceID string `json:",omitempty"`
	Index       uint64
}

// Instance describes an allocation.
type Instance struct {
	Owner
	AllocID, Name, JobID, JobType, Group string
	Tasks                                []string
	// Created and Ended are in nanoseconds since 1970.
	Created, Ended int64
}

// Describe returns the description of an allocation that has not ended.
func Describe(a *model.Allocation, job *model.Job) Instance {
	in := Instance{
		Owner:   Owner{Namespace: a.Namespace, App: apps.NameOf(job), Job: cmp.Or(job.ParentID, job.ID), Index: a.CreateIndex},
		AllocID: a.ID, Name: a.Name, JobID: a.JobID, JobType: job.Type, Group: a.TaskGroup, Created: a.CreateTime,
	}
	if g := job.Group(a.TaskGroup); g != nil {
		for _, t := range g.Tasks {
			in.Tasks = append(in.Tasks, t.Name)
		}
	}
	return in
}

// Live is an allocation whose directory still exists.
type Live struct {
	Instance
	Root *os.Root
}

// archive is what a store remembers of a file. It does not change.
type archive struct {
	Instance
	// From and To enclose the times of all lines.
	From, To int64
	size     int64
}

// loss records that logs of a job, with lines between From and To, have been dropped.
type loss struct {
	Owner
	From, To int64
	Reason   string
}

// Store is the archives of a node. It is safe for concurrent use.
type Store struct {
	cfg Config
	now func() time.Time

	loaded   sync.Once
	mu       sync.Mutex
	archives map[string]*archive // by allocation
	losses   []loss              // the most recent last
	unsaved  bool
}

// New returns a store, which reads its directory when it is first used.
func New(cfg Config) *Store { return &Store{cfg: cfg, now: time.Now, archives: map[string]*archive{}} }

func (s *Store) lock() {
	s.loaded.Do(s.load)
	s.mu.Lock()
}

// path has the namespace in the name, so that even a file that cannot be read is known to belong to it.
func (s *Store) path(in *Instance) string {
	return filepath.Join(s.cfg.Dir, in.Namespace+"."+in.AllocID+suffix)
}

func (s *Store) load() {
	files, err := os.ReadDir(s.cfg.Dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.cfg.Logger.Error("cannot list the logs of collected allocations", "error", err)
	}
	for _, f := range files {
		path := filepath.Join(s.cfg.Dir, f.Name())
		name, complete := strings.CutSuffix(f.Name(), suffix)
		namespace, id, _ := strings.Cut(name, ".")
		info, err := f.Info()
		switch {
		case strings.HasSuffix(name, unfinished):
			_ = os.Remove(path) // its allocation is still there, and will be archived again
		case complete && err == nil:
			a := &archive{Instance: Instance{Owner: Owner{Namespace: namespace}, AllocID: id, Ended: info.ModTime().UnixNano()}}
			a.To = a.Ended
			if end, err := readFooter(path); err != nil {
				s.cfg.Logger.Warn("an archive of logs is damaged", "file", path, "error", err)
			} else {
				a = &end.archive
			}
			a.size = info.Size()
			s.archives[id] = a
		}
	}
	data, err := os.ReadFile(filepath.Join(s.cfg.Dir, lossesFile))
	if err == nil {
		err = json.Unmarshal(data, &s.losses)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.cfg.Logger.Warn("cannot read which logs have been dropped", "error", err)
	}
}

// Keep archives the logs of an ended allocation, whose directory may then be removed. If that fails, the logs count as dropped,
// because a full disk must not keep the collector from making room. So it returns an error only when ctx has ended.
func (s *Store) Keep(ctx context.Context, l Live) error {
	s.lock()
	kept := s.archives[l.AllocID] != nil
	s.mu.Unlock()
	if kept { // by an agent that died while it removed the directory
		return nil
	}
	a, err := write(ctx, s.path(&l.Instance), l, s.cfg.MaxBytes)
	if err != nil && ctx.Err() != nil {
		return ctx.Err()
	}
	s.lock()
	if err != nil {
		s.cfg.Logger.Warn("cannot keep the logs of an ended allocation", "alloc_id", l.AllocID, "error", err)
		reason := unreadable
		if durable.OutOfSpace(err) {
			reason = diskFull
		}
		s.remember(loss{l.Owner, l.Created, l.Ended, reason})
	} else if a != nil {
		s.archives[a.AllocID] = a
	}
	s.mu.Unlock()
	s.Trim()
	return nil
}

// Trim applies the limits. It is cheap while none is reached.
func (s *Store) Trim() {
	s.lock()
	defer s.mu.Unlock()
	now := s.now()
	oldest := now.Add(-s.cfg.MaxAge).UnixNano()
	var total int64
	for _, a := range s.archives {
		if a.Ended < oldest {
			s.drop(a, tooOld)
		} else {
			total += s.cost(a)
		}
	}
	if total > s.cfg.MaxBytes || total > 0 && s.cfg.Short() {
		for _, a := range slices.Backward(s.byRight(now)) {
			if total > s.cfg.MaxBytes {
				s.drop(a, tooLarge)
			} else if s.cfg.Short() {
				s.drop(a, diskFull)
			} else {
				break
			}
			total -= s.cost(a)
		}
	}
	if s.unsaved {
		s.losses = slices.DeleteFunc(s.losses, func(l loss) bool { return l.To < oldest-int64(lossMemory) })
		data, _ := json.Marshal(s.losses) // strings and numbers always encode
		// On a full disk, the next call tries again.
		s.unsaved = durable.WriteFile(filepath.Join(s.cfg.Dir, lossesFile), data, 0o600) != nil
	}
}

// cost is the share of MaxBytes that an archive takes. A least size limits their number.
func (s *Store) cost(a *archive) int64 { return max(a.size, s.cfg.MaxBytes/maxArchives) }

// byRight sorts the archives by their right to stay.
func (s *Store) byRight(now time.Time) []*archive {
	ended := func(a *archive) int64 {
		if a.Ended > now.UnixNano() { // from before the clock stepped back
			return 0
		}
		return a.Ended
	}
	list := slices.SortedFunc(maps.Values(s.archives), func(a, b *archive) int { return cmp.Compare(ended(b), ended(a)) })
	// Rank each archive by what its owner holds in those before it and in itself.
	share := func(owner func(*archive) string) {
		held := map[string]int64{}
		rank := make(map[*archive]int64, len(list))
		for _, a := range list {
			held[owner(a)] += s.cost(a)
			rank[a] = held[owner(a)]
		}
		slices.SortStableFunc(list, func(a, b *archive) int { return cmp.Compare(rank[a], rank[b]) })
	}
	share(func(a *archive) string { return a.Namespace + "/" + a.Job })
	share(func(a *archive) string { return a.Namespace })
	return list
}

func (s *Store) drop(a *archive, reason string) {
	if err := durable.Remove(s.path(&a.Instance)); err != nil {
		s.cfg.Logger.Warn("cannot delete an archive of logs", "error", err)
	}
	delete(s.archives, a.AllocID)
	s.remember(loss{a.Owner, a.From, a.To, reason})
}

// remember adds a loss to that of the same job and reason. If there are too many, the oldest forget their job.
func (s *Store) remember(l loss) {
	s.losses = slices.DeleteFunc(s.losses, func(old loss) bool {
		if old.Namespace != l.Namespace || old.NamespaceID != l.NamespaceID || old.Job != l.Job || old.Reason != l.Reason {
			return false
		}
		l.From = min(l.From, old.From)
		l.To = max(l.To, old.To)
		l.Index = max(l.Index, old.Index)
		return true
	})
	s.losses = append(s.losses, l)
	s.unsaved = true
	if len(s.losses) <= maxLosses {
		return
	}
	if i := slices.IndexFunc(s.losses, func(old loss) bool { return old.Job != "" }); i >= 0 {
		oldest := s.losses[i]
		s.losses = slices.Delete(s.losses, i, i+1)
		oldest.Job = ""
		oldest.App = ""
		s.remember(oldest)
	}
}

// Filter returns the apps and jobs of which a search would have something to say.
func (s *Store) Filter(live []Instance) logsearch.Filter {
	f := logsearch.NewFilter()
	add := func(o Owner) {
		f.Add(o.Namespace, o.App)
		f.Add(o.Namespace, o.Job)
	}
	for _, in := range live {
		add(in.Owner)
	}
	s.lock()
	defer s.mu.Unlock()
	for _, a := range s.archives {
		add(a.Owner)
	}
	for _, l := range s.losses {
		add(l.Owner)
	}
	return f
}
