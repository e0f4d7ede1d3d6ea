package source

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/steppe-project/steppe/command/base"
	engine "github.com/steppe-project/steppe/drivers/storage/backup"
	"github.com/steppe-project/steppe/internal/savedstate"
)

// State is the cluster's state in one backup.
type State struct {
	Run *engine.Run
	savedstate.State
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
	s, err := savedstate.Read(dir, func(dir string) error { return b.Repository(engine.StateRepository).Restore(ctx, run.State, dir, nil) })
	if err != nil {
		return nil, fmt.Errorf("the state in the backup of %s: %w. -at chooses an earlier backup", base.Time(time.Unix(0, run.Started)), err)
	}
	return &State{Run: run, State: *s}, nil
}
