package volume

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/storage/btrfs"
	"github.com/steppe-project/steppe/drivers/storage/tree"
	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/internal/subpath"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
)

const (
	// commandTimeout limits a volume's before_backup command.
	commandTimeout = time.Hour
	// commandTailBytes is how much of a failed command's output is shown.
	commandTailBytes = 1 << 10
	// roomPoll is how often an image is checked for room while it has a snapshot.
	roomPoll = 100 * time.Millisecond
)

// Instant is a volume as of one moment. It must be closed.
type Instant struct {
	tree.Source
	At time.Time
	// Paused is for how long the volume's writers were paused.
	Paused time.Duration

	warnings func() []string
	close    func() error
}

// Warnings names what the instant lacks. It is complete once the entries have been read.
func (i *Instant) Warnings() []string { return i.warnings() }

// Close frees the room that the instant takes.
func (i *Instant) Close() error { return i.close() }

// Live returns a volume as it is at each moment, for a pass that only shortens the staging of Quiet. It returns nil
// for an image, which needs no such pass.
func (c *Copier) Live(ctx context.Context, v *model.HostVolume) (tree.Source, error) {
	path, err := c.find(ctx, v)
	if err != nil || v.SizeMB > 0 {
		return nil, err
	}
	return tree.Dir(path), nil
}

// Quiet returns a volume as of one instant. Files that are Unchanged against known may not be opened. For the
// others it needs room, unless the volume is an image, or has no writers and known is nil.
func (c *Copier) Quiet(ctx context.Context, v *model.HostVolume, known tree.Listing) (*Instant, error) {
	return c.quietWith(ctx, nil, v, known)
}

// quietWith is Quiet at the same instant as the other members of a set.
func (c *Copier) quietWith(ctx context.Context, others *set, v *model.HostVolume, known tree.Listing) (*Instant, error) {
	path, err := c.find(ctx, v)
	if err != nil {
		return nil, err
	}
	p := &pause{copier: c, volume: v, path: path, set: others}
	if v.SizeMB > 0 {
		return quietImage(ctx, p)
	}
	if err := durable.MkdirAll(c.Dir, 0o711); err != nil {
		return nil, err
	}
	if subpath.Within(withoutLinks(c.Dir), path) {
		return nil, model.Errorf(model.CodeInvalid, "%s cannot be copied, because the agent's host_volumes_dir is inside it", path)
	}
	scratch, err := os.MkdirTemp(c.Dir, scratchPrefix)
	if err != nil {
		return nil, err
	}
	from := tree.Dir(path)
	var staged *tree.Staged
	if known == nil && others == nil && p.writers().idle() {
		staged, err = tree.StageIdle(ctx, from, scratch, p.run)
	} else {
		staged, err = tree.Stage(ctx, from, scratch, known, p.forCopy())
	}
	if err != nil {
		return nil, err
	}
	warnings := append(from.Warnings(), p.warnings...)
	return &Instant{Source: staged, At: p.at, Paused: p.took, warnings: func() []string { return warnings }, close: staged.Close}, nil
}

// snapshot is that of an image. It is dropped before it can make a task's writes fail.
type snapshot struct {
	*tree.Directory
	// ctx ends when the snapshot is dropped.
	ctx   context.Context
	close func() error
}

var errTight = model.Errorf(model.CodeConflict,
	"its tasks rewrote so much during the copy that the image had no room to keep the old data: raise the volume's size")

func takeSnapshot(ctx context.Context, of btrfs.Image) (*snapshot, error) {
	begun := time.Now()
	path, err := of.Snapshot(ctx)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	var watcher sync.WaitGroup
	var dropped error
	watcher.Go(func() {
		for wake.Sleep(ctx, roomPoll) {
			if of.Tight() {
				cancel(errTight)
			}
		}
		dropped = of.DropSnapshot()
	})
	return &snapshot{Directory: tree.Snapshot(withoutLinks(path), begun), ctx: ctx, close: func() error {
		cancel(nil)
		watcher.Wait()
		return dropped
	}}, nil
}

// Entries implements tree.Source. A snapshot that is being dropped must not pass for a smaller tree.
func (s *snapshot) Entries(ctx context.Context) tree.Listing {
	return func(yield func(*tree.Entry, error) bool) {
		for e, err := range s.Directory.Entries(ctx) {
			if s.ctx.Err() != nil {
				break
			}
			if !yield(e, err) || err != nil {
				return
			}
		}
		if s.ctx.Err() != nil {
			yield(nil, context.Cause(s.ctx))
		}
	}
}

// Open implements tree.Source.
func (s *snapshot) Open(e *tree.Entry) (*os.File, error) {
	f, err := s.Directory.Open(e)
	if s.ctx.Err() != nil {
		_ = f.Close() // it accepts nil
		return nil, context.Cause(s.ctx)
	}
	return f, err
}

// snapshot takes one of the pause's volume. Only a set needs the pause for that, because each image has its own.
func (p *pause) snapshot(ctx context.Context) (s *snapshot, err error) {
	of := p.copier.home(p.volume).image()
	if p.set == nil {
		p.at = time.Now()
		return takeSnapshot(ctx, of)
	}
	// A snapshot waits for all that is not on disk yet.
	err = p.forCopy().CatchUp(ctx, func() error { return syncFileSystem(p.path) }, func(context.Context) bool { return true })
	if err != nil {
		return nil, err
	}
	err = p.run(ctx, func(context.Context) (err error) {
		if s != nil {
			_ = s.close() // it is of an earlier try, and the next one drops it too
		}
		s, err = takeSnapshot(ctx, of)
		return err
	})
	if err != nil && s != nil {
		return nil, errors.Join(err, s.close())
	}
	return s, err
}

func syncFileSystem(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer f.Close()
	return os.NewSyscallError("syncfs", unix.Syncfs(int(f.Fd())))
}

func quietImage(ctx context.Context, p *pause) (*Instant, error) {
	s, err := p.snapshot(ctx)
	if err != nil {
		return nil, err
	}
	warnings := func() []string { return append(s.Warnings(), p.warnings...) }
	return &Instant{Source: s, At: p.at, Paused: p.took, warnings: warnings, close: s.close}, nil
}

// BeforeBackup runs the volume's command, if it has one, in a running task that mounts the volume. Without such a
// task it warns: the files are worth saving, but a dump among them is old.
func (c *Copier) BeforeBackup(ctx context.Context, v *model.HostVolume) (warnings []string, err error) {
	if v.Policy == nil || len(v.Policy.BeforeBackup) == 0 {
		return nil, nil
	}
	path, err := c.find(ctx, v)
	if err != nil {
		return nil, err
	}
	u, ok := commandTask(c.uses(v, path), v)
	if !ok {
		of := ""
		if v.Policy.SetBy != "" {
			of = fmt.Sprintf(" of job %q", v.Policy.SetBy)
		}
		return []string{"before_backup did not run, because no running task" + of + " mounts the volume"}, nil
	}
	return nil, c.runCommand(ctx, v, u)
}

func (c *Copier) runCommand(ctx context.Context, v *model.HostVolume, u use) error {
	limited, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	var tail []byte
	code, err := c.Exec(limited, u.allocID(), u.task, v.Policy.BeforeBackup, func(output []byte) {
		tail = append(tail, output...)
		tail = tail[max(0, len(tail)-commandTailBytes):]
	})
	output := ""
	if tail = bytes.TrimSpace(tail); len(tail) > 0 {
		output = "; its output ends with: " + strings.ToValidUTF8(string(tail), "?")
	}
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case errors.Is(limited.Err(), context.DeadlineExceeded):
		return model.Errorf(model.CodeInvalid, "before_backup did not end within %s in %s%s", commandTimeout, u, output)
	case err != nil:
		return model.Errorf(model.CodeInvalid, "before_backup could not run in %s: %w", u, err)
	case code != 0:
		return model.Errorf(model.CodeInvalid, "before_backup ended with exit code %d in %s%s", code, u, output)
	}
	return nil
}

// commandTask chooses the task for a volume's command. A command that a job has set only runs in that job, whose
// author could otherwise run commands in the tasks of others. Writers come first, in the order of the job file.
func commandTask(uses []use, v *model.HostVolume) (use, bool) {
	uses = slices.DeleteFunc(uses, func(u use) bool {
		assigned := u.alloc.Assigned()
		own := v.Policy.SetBy == "" || v.Policy.SetBy == assigned.Alloc.JobID || v.Policy.SetBy == assigned.Job.ParentID
		return u.possible || !own || assigned.Alloc.Namespace != v.Namespace || u.state().State != model.TaskRunning
	})
	if len(uses) == 0 {
		return use{}, false
	}
	return uses[max(0, slices.IndexFunc(uses, func(u use) bool { return u.writes }))], true
}
