package source

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/steppe-project/steppe/command/base"
	engine "github.com/steppe-project/steppe/drivers/storage/backup"
	"github.com/steppe-project/steppe/model/backup"
)

// State is the cluster's state in one backup.
type State struct {
	Run    *engine.Run
	Region string
	// Keys holds the files with the keys that encrypt the cluster's variables, by file name.
	Keys map[string][]byte
	// Snapshot is an archive as operator snapshot save writes it. The caller closes it.
	Snapshot *os.File
}

// State reads the cluster's state and encryption keys from the backup that the given moment selects.
func (b *Opened) State(ctx context.Context, o *base.IO, at Moment) (*State, error) {
	runs, err := b.Runs(ctx)
	if errors.Is(err, engine.ErrDamaged) {
		o.Say("Warning: %v", err)
	} else if err != nil {
		return nil, err
	}
	run, err := at.Run(runs)
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp("", "steppe-restore-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	dir = filepath.Join(dir, "state") // use a subdirectory, because the restore changes its target directory's mode
	if err := b.Repository(engine.StateRepository).Restore(ctx, run.State, dir, nil); err != nil {
		return nil, fmt.Errorf("the state in the backup of %s: %w. -at chooses an earlier backup", base.Time(time.Unix(0, run.Started)), err)
	}
	region, err := os.ReadFile(filepath.Join(dir, backup.RegionFile))
	if err != nil {
		return nil, err
	}
	s := &State{Run: run, Region: strings.TrimSpace(string(region)), Keys: map[string][]byte{}}
	files, err := os.ReadDir(filepath.Join(dir, backup.KeysDir))
	for _, f := range files {
		if err == nil && backup.IsSavedKey(f.Name()) {
			s.Keys[f.Name()], err = os.ReadFile(filepath.Join(dir, backup.KeysDir, f.Name()))
		}
	}
	if err == nil {
		s.Snapshot, err = os.Open(filepath.Join(dir, backup.SnapshotFile))
	}
	return s, err
}
