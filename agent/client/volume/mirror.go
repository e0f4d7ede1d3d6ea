package volume

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/drivers/storage/backup"
	"github.com/steppe-project/steppe/drivers/storage/mirror"
	"github.com/steppe-project/steppe/drivers/storage/tree"
	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
)

// stopPoll is how often a transfer checks whether the volume's tasks have stopped.
const stopPoll = 5 * time.Millisecond

var errNotManaged = model.Errorf(model.CodeInvalid, "only volumes that Steppe has made can be copied to another node")

func mirrorIn(h holder) *mirror.Copy { return &mirror.Copy{Dir: h.dir, Data: h.data()} }

// send handles msg.CopySend.
func (c *Copier) send(ctx context.Context, start *msg.CopyStart, conn *msg.CopyConn) (*msg.CopyResult, error) {
	v := &start.Volume
	if !v.Managed() {
		return nil, errNotManaged
	}
	path, err := c.find(ctx, v)
	if err != nil {
		return nil, err
	}
	sender, err := mirror.Begin(conn, filepath.Join(c.home(v).dir, sentName))
	if err != nil {
		return nil, err
	}
	defer sender.Close()
	from := tree.Dir(path)
	var size int64
	if start.Mode == msg.SendLive {
		size = sizeOf(ctx, from)
	}
	report := reporter(conn)
	sender.Progress = func(done int64) { report(done, max(size, sender.Size)) }
	p := &pause{copier: c, volume: v, path: path, set: c.setOf(start)}
	switch {
	case start.Mode == msg.SendLive:
		err = sender.Live(ctx, from)
	case start.Mode == msg.SendStopped:
		p.at, err = c.sendStopped(ctx, v, sender, from)
	case start.Mode != msg.SendInstant:
		err = model.Errorf(model.CodeInvalid, "this node does not know the mode %q of a copy: upgrade its agent", start.Mode)
	case v.SizeMB > 0:
		err = sendSnapshot(ctx, p, sender)
	default:
		err = sender.Instant(ctx, from, p.forCopy())
	}
	if err != nil {
		return nil, err
	}
	if err := sender.Finish(p.at); err != nil {
		return nil, err
	}
	result := &msg.CopyResult{
		Files: sender.Files, Size: sender.Size, Transferred: sender.Sent(), Paused: int64(p.took), Warnings: append(from.Warnings(), p.warnings...),
	}
	if !p.at.IsZero() {
		result.At = p.at.UnixNano()
	}
	return result, nil
}

// sizeOf returns the total size of a tree's files, ignoring errors.
func sizeOf(ctx context.Context, from *tree.Directory) (size int64) {
	_ = from.Walk(ctx, func(f *tree.Found) error { // the transfer itself reports the same error
		if f.HasData() {
			size += f.Size
		}
		return nil
	})
	return size
}

// stopped reports whether all allocations that write to a volume are stopped, and cannot resume without the servers' permission.
func (c *Copier) stopped(v *model.HostVolume) bool {
	return !slices.ContainsFunc(c.claimants(v), func(a Allocation) bool { return !a.Suspended() && a.EndedAt().IsZero() })
}

func (c *Copier) sendStopped(ctx context.Context, v *model.HostVolume, sender *mirror.Sender, from *tree.Directory) (time.Time, error) {
	for !c.stopped(v) {
		if !wake.Sleep(ctx, stopPoll) {
			return time.Time{}, context.Cause(ctx)
		}
	}
	at := time.Now()
	if err := sender.Stopped(ctx, from); err != nil {
		return at, err
	}
	if !c.stopped(v) {
		return at, model.Errorf(model.CodeConflict, "its tasks have started again during the last pass")
	}
	return at, nil
}

func sendSnapshot(ctx context.Context, p *pause, sender *mirror.Sender) error {
	s, err := p.snapshot(ctx)
	if err != nil {
		return err
	}
	err = sender.Snapshot(s.ctx, s.Directory)
	if s.ctx.Err() != nil {
		err = context.Cause(s.ctx)
	}
	return errors.Join(err, s.close())
}

// commitName is the journal file in Copier.Dir that lists the copies which are being committed together.
const commitName = ".commit"

func (c *Copier) commitAll(passes []mirror.Prepared) error {
	c.committing.Lock()
	defer c.committing.Unlock()
	return mirror.CommitAll(filepath.Join(c.Dir, commitName), passes)
}

func (c *Copier) finishCommit() error {
	c.committing.Lock()
	defer c.committing.Unlock()
	return mirror.FinishCommit(filepath.Join(c.Dir, commitName))
}

// receive handles msg.CopyReceive.
func (c *Copier) receive(ctx context.Context, start *msg.CopyStart, conn *msg.CopyConn) (*msg.CopyResult, error) {
	if !start.Volume.Managed() {
		return nil, errNotManaged
	}
	home, err := c.makeHome(&start.Volume)
	if err != nil {
		return nil, err
	}
	into := home.below(copyName)
	if err := errors.Join(c.finishCommit(), into.make(ctx)); err != nil {
		return nil, err
	}
	receiver := mirrorIn(into)
	if others := c.setOf(start); others != nil {
		receiver.Commit = func(p mirror.Prepared) error { return meet(ctx, others, p, c.commitAll) }
	}
	received, err := receiver.Receive(ctx, conn)
	if durable.OutOfSpace(err) {
		// A partial copy is not worth keeping on a disk that is nearly full.
		if at, failure := mirrorIn(into).Settle(); failure == nil && at == 0 {
			err = errors.Join(err, into.remove())
		}
	}
	if err != nil {
		return nil, err
	}
	return &msg.CopyResult{At: received.At, Warnings: received.Warnings}, nil
}

// checkUnused returns an error if an allocation that has not ended claims the volume. Servers consider a lost allocation ended,
// but it may still be running here.
func (c *Copier) checkUnused(v *model.HostVolume) error {
	if users := c.claimants(v); len(users) > 0 {
		return model.Errorf(model.CodeConflict, "allocation %s still uses the data on this node", users[0].Assigned().Alloc.Name)
	}
	return nil
}

// activate handles msg.CopyActivate. The copy stays intact until a single rename makes it the volume's data, so the call can be
// repeated after a crash.
func (c *Copier) activate(ctx context.Context, start *msg.CopyStart, _ *msg.CopyConn) (*msg.CopyResult, error) {
	v := &start.Volume
	if !v.Managed() {
		return nil, errNotManaged
	}
	home := c.home(v)
	from := home.below(copyName)
	if err := errors.Join(c.finishCommit(), from.open(ctx)); err != nil {
		return nil, err
	}
	at, err := mirrorIn(from).Settle()
	if err != nil {
		return nil, err
	}
	present, err := readEpoch(home)
	if err != nil {
		return nil, err
	}
	hasData := durable.Exists(home.content())
	result := &msg.CopyResult{At: at, HostPath: home.data()}
	switch {
	case hasData && present.number > v.Epoch:
		return nil, model.Errorf(model.CodeConflict, "this node has newer data of it, of epoch %d", present.number)
	case at == 0 && hasData && present.number == v.Epoch && present.at != 0:
		result.At = present.at
		return result, serve(ctx, home)
	case at == 0:
		return nil, model.Errorf(model.CodeNotFound, "this node has no whole copy of it")
	}
	if err := errors.Join(c.checkUnused(v), from.image().Unmount()); err != nil {
		return nil, err
	}
	if result.SetAside, err = setAside(home, asideReplaced); err != nil {
		return nil, err
	}
	if err := writeEpoch(home, epoch{v.Epoch, at}); err != nil {
		return nil, err
	}
	if err := rename(from.content(), home.content()); err != nil {
		return nil, err
	}
	MarkOwner(v.ID, result.HostPath, v.NodeID, v.NodeName)
	c.Logger.Info("the copy of a volume has become its data", "volume", v.Name, "epoch", v.Epoch, "set_aside", result.SetAside)
	return result, errors.Join(serve(ctx, home), from.remove())
}

// retire handles msg.CopyRetire.
func (c *Copier) retire(_ context.Context, start *msg.CopyStart, _ *msg.CopyConn) (*msg.CopyResult, error) {
	v := &start.Volume
	if !v.Managed() {
		return nil, errNotManaged
	}
	home := c.home(v)
	present, err := readEpoch(home)
	if err != nil {
		return nil, err
	}
	result := new(msg.CopyResult)
	if durable.Exists(home.content()) && present.number <= v.Epoch {
		if err := c.checkUnused(v); err != nil {
			return nil, err
		}
		why := asideReplaced
		if start.Lossless {
			why = asideMoved
		}
		if result.SetAside, err = setAside(home, why); err != nil {
			return nil, err
		}
		c.Logger.Info("set aside the data of a volume that is on another node now", "volume", v.Name, "path", result.SetAside)
	}
	if !durable.Exists(home.content()) {
		for _, name := range []string{sentName, epochName, ownerFile} {
			err = errors.Join(err, os.RemoveAll(filepath.Join(home.dir, name)))
		}
		err = errors.Join(err, backup.Local{Dir: c.Dir}.Remove(v.ID))
	}
	if !start.KeepCopy {
		// Invalidate the copy first, so that after a crash a half-deleted copy is not mistaken for a complete one.
		err = errors.Join(err, mirrorIn(home.below(copyName)).Invalidate(), home.below(copyName).remove())
	}
	_ = unix.Rmdir(home.dir) // fails, as intended, unless it is empty
	return result, err
}
