package consensus

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"syscall"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/steppe-project/steppe/agent/consensus/checksum"
	"github.com/steppe-project/steppe/agent/consensus/diskspace"
	"github.com/steppe-project/steppe/agent/consensus/logstore"
	"github.com/steppe-project/steppe/agent/consensus/segments"
	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/model"
)

// store is where a server keeps its log, vote and snapshots.
type store struct {
	logs      *contiguousLog
	stable    raft.StableStore
	snapshots raft.SnapshotStore
	close     func() error
	failStop  *failStopLog
	space     *diskspace.Space // nil for a store in memory
	files     logstore.Store   // nil for a store in memory
	covered   uint64           // index of the newest snapshot when the store was opened
}

// openStore opens or creates the store that cfg describes. fatal is called when the disk fails in a way that makes
// its contents untrustworthy; it must not block.
func openStore(cfg *Config, logger hclog.Logger, fatal func(error)) (store, error) {
	if cfg.Dir == "" {
		mem := raft.NewInmemStore()
		logs := newFailStopLog(mem, fatal, nil)
		snaps := raft.NewInmemSnapshotStore()
		return store{&contiguousLog{LogStore: logs, Snapshots: snaps, Fatal: fatal}, mem, snaps, func() error { return nil }, logs, nil, nil, 0}, nil
	}
	if err := durable.MkdirAll(cfg.Dir, 0o700); err != nil {
		return store{}, explainOpen(cfg.Dir, err)
	}
	space, err := diskspace.Open(diskspace.Config{Dir: cfg.Dir, Reserve: cfg.Reserve, Logger: cfg.Logger})
	if err != nil {
		return store{}, err
	}
	s, err := openDir(cfg, space, logger, fatal)
	if err != nil {
		return store{}, explainOpen(cfg.Dir, err)
	}
	return s, nil
}

// openDir opens or creates the store in dir.
//
//	raft ─► contiguousLog ─► cache ─► failStopLog ─► checksum.TailedLog ─► checksum.Log ─► logstore
//	     ─► voteStore ─► checksum.TailedVotes ─► logstore
func openDir(cfg *Config, space *diskspace.Space, logger hclog.Logger, fatal func(error)) (store, error) {
	snaps, covered, err := openSnapshots(cfg.Dir, space, logger, fatal)
	if err != nil {
		return store{}, err
	}
	t, err := checksum.OpenTail(cfg.Dir)
	if err != nil {
		return store{}, err
	}
	files, err := openLog(cfg, space, t, covered, logger)
	if err != nil {
		return store{}, errors.Join(err, t.Close())
	}
	closeAll := func() error { return errors.Join(t.Close(), files.Close()) }
	votes := checksum.TailedVotes{StableStore: files, Tail: t}
	err = errors.Join(undoFounding(files, votes, covered), dropCovered(files, snaps))
	logs := newFailStopLog(checksum.TailedLog{LogStore: checksum.Log{LogStore: files}, Tail: t}, fatal, space)
	if err != nil {
		return store{}, errors.Join(err, closeAll())
	}
	whole := &contiguousLog{LogStore: &logCache{LogStore: logs}, Snapshots: snaps, Covered: covered, Fatal: fatal}
	return store{whole, voteStore{StableStore: votes, Log: logs}, snaps, closeAll, logs, space, files, covered}, nil
}

// openLog opens and verifies the log. covered is the index of the newest snapshot.
func openLog(cfg *Config, space *diskspace.Space, t checksum.Tail, covered uint64, logger hclog.Logger) (logstore.Store, error) {
	c := logstore.Config{Dir: cfg.Dir, Backend: cfg.Backend, Tail: t, Covered: covered, Bytes: cmp.Or(cfg.SegmentBytes, int(logUnit(space))), Logger: logger}
	files, err := logstore.Open(c)
	if durable.OutOfSpace(err) && space.HandleNoSpace(0) {
		return logstore.Open(c)
	}
	return files, err
}

// undoFounding resets the term after an interrupted bootstrap. Raft writes term 1 first, and refuses to bootstrap
// once a term is stored. Term 1 without a vote or an entry can have no other cause, because the first leader has
// term 2.
func undoFounding(logs raft.LogStore, votes raft.StableStore, covered uint64) error {
	last, err := logs.LastIndex()
	if err != nil || last > 0 || covered > 0 || checksum.StoredUint64(votes, checksum.KeyTerm) != 1 || checksum.StoredUint64(votes, checksum.KeyVoteTerm) != 0 {
		return err
	}
	return votes.SetUint64([]byte(checksum.KeyTerm), 0)
}

func explainOpen(dir string, err error) error {
	hint := ""
	switch {
	case errors.Is(err, bolterrors.ErrTimeout), errors.Is(err, segments.ErrBusy):
		hint = ": another process has it open"
	case errors.Is(err, os.ErrPermission):
		hint = ": no permission"
	case errors.Is(err, syscall.ENOSPC):
		hint = ": the disk is full"
	case errors.Is(err, bolterrors.ErrChecksum), errors.Is(err, bolterrors.ErrInvalid), errors.Is(err, bolterrors.ErrVersionMismatch):
		err = fmt.Errorf("%w: %w", checksum.ErrDamaged, err)
	}
	return model.Errorf(model.CodeInvalid, "cannot open the server's log in %s%s: %w", dir, hint, err)
}

// contiguous checks that the log continues from the snapshot that was loaded, and that no entries are missing if
// the newest snapshot was unreadable. Raft would notice only when it applies entries, or never.
func (s *store) contiguous(loaded uint64) error {
	first, err := s.logs.FirstIndex()
	if err != nil {
		return err
	}
	last, err := s.logs.LastIndex()
	if err != nil {
		return err
	}
	if first > loaded+1 {
		return fmt.Errorf("the newest snapshot that can be read ends at entry %d, the log begins at %d; entries between are missing: %w",
			loaded, first, checksum.ErrDamaged)
	}
	if reached := max(last, loaded); reached < s.covered {
		return fmt.Errorf("the newest snapshot, up to entry %d, cannot be read, and log and older ones end at %d; entries after it are missing: %w",
			s.covered, reached, checksum.ErrDamaged)
	}
	return nil
}

// soleVoter reports whether id is the only voter in the stored configuration, and whether there is no
// configuration yet.
func (s *store) soleVoter(id raft.ServerID) (alone, fresh bool, err error) {
	conf, err := s.configuration()
	if err != nil {
		return false, false, model.Errorf(model.CodeInvalid, "cannot read the server's log: %w", err)
	}
	voters := 0
	for _, srv := range conf.Servers {
		if srv.Suffrage == raft.Voter {
			voters++
			alone = srv.ID == id
		}
	}
	return alone && voters == 1, len(conf.Servers) == 0, nil
}

// configuration returns the latest Raft configuration in the log or the snapshots. Like Raft, it ignores the log
// entries that the newest snapshot covers.
func (s *store) configuration() (raft.Configuration, error) {
	var conf raft.Configuration
	snaps, err := s.snapshots.List()
	if err != nil {
		return conf, err
	}
	first, err := s.logs.FirstIndex()
	if err != nil {
		return conf, err
	}
	if len(snaps) > 0 {
		conf = snaps[0].Configuration
		first = max(first, snaps[0].Index+1)
	}
	last, err := s.logs.LastIndex()
	if err != nil {
		return conf, err
	}
	for i := last; i >= first && i > 0; i-- {
		var l raft.Log
		if err := s.logs.GetLog(i, &l); err != nil {
			return conf, err
		}
		if l.Type == raft.LogConfiguration {
			return raft.DecodeConfiguration(l.Data), nil
		}
	}
	return conf, nil
}
