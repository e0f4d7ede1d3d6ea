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
	// roomPoll is how often a disk image's free space is checked while it has a snapshot.
	roomPoll = 100 * time.Millisecond
)

// Instant is a point-in-time view of a volume. It must be closed.
type Instant struct {
	tree.Source
	At time.Time
	// Paused is for how long the volume's writers were paused.
	Paused time.Duration

	warnings func() []string
	close    func() error
}

// Warnings describes anything that is missing from this view. The list is complete once the entries have been read.
func (i *Instant) Warnings() []string { return i.warnings() }

// Close frees the disk space that the Instant uses.
func (i *Instant) Close() error { return i.close() }

// Live returns a volume's files without pausing its writers, for a first pass that leaves Quiet less to stage. It returns nil
// for a disk image, which needs no such pass.
func (c *Copier) Live(ctx context.Context, v *model.HostVolume) (tree.Source, error) {
	path, err := c.find(ctx, v)
	if err != nil || v.SizeMB > 0 {
		return nil, err
	}
	return tree.Dir(path), nil
}

// Quiet returns a point-in-time view of a volume. The caller must not open files that are Unchanged compared with known.
// Staging the other files needs disk space, unless the volume is a disk image, or has no writers and known is nil.
func (c *Copier) Quiet(ctx context.Context, v *model.HostVolume, known tree.Listing) (*Instant, error) {
	return c.quietWith(ctx, nil, v, known)
}

// quietWith is like Quiet, but captures the volume at the same instant as the other volumes of a set.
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

// snapshot is a snapshot of a volume's disk image. It is deleted before it takes so much space that a task's writes would fail.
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

// Entries implements tree.Source. It fails if the snapshot is being deleted, so that a partial listing is never saved.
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
		_ = f.Close() // Close is safe on a nil file
		return nil, context.Cause(s.ctx)
	}
	return f, err
}

// snapshot takes a snapshot of the volume's disk image. Writers are paused only for a set of volumes, whose separate snapshots
// must show the same instant.
func (p *pause) snapshot(ctx context.Context) (s *snapshot, err error) {
	of := p.copier.home(p.volume).image()
	if p.set == nil {
		p.at = time.Now()
		return takeSnapshot(ctx, of)
	}
	// Flush first to keep the pause short, because a snapshot waits for all unwritten data.
	err = p.forCopy().CatchUp(ctx, func() error { return syncFileSystem(p.path) }, func(context.Context) bool { return true })
	if err != nil {
		return nil, err
	}
	err = p.run(ctx, func(context.Context) (err error) {
		if s != nil {
			_ = s.close() // left from an earlier attempt; if this fails, the next snapshot removes it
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

// BeforeBackup runs the volume's before_backup command, if any, in a running task that mounts the volume. Without such a task
// it only warns: the files are still worth saving, although a database dump among them is stale.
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

// commandTask chooses the task that runs a volume's command. A command that a job has set runs only in that job, so that its
// author cannot run commands in other jobs' tasks. Tasks that write to the volume are preferred, in the order of the job file.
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
