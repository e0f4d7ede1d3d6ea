package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/proposal"
	engine "github.com/steppe-project/steppe/drivers/storage/backup"
	"github.com/steppe-project/steppe/model/backup"
)

// silenceLimit is the timeout for an operation whose nodes send nothing. It is slightly longer than the timeout of a
// before_backup command, so that the command's more useful error is reported.
const silenceLimit = 65 * time.Minute

// part is the work on one volume within an operation.
type part struct {
	start *msg.CopyStart
	// repository is empty for a local copy.
	repository string
	// logID names the log that a restore applies. base is set if a log continues a backup.
	logID  string
	base   *engine.Base
	result *msg.CopyResult
}

// operation has nodes back up or restore some volumes at the same time. It fails as a whole.
type operation struct {
	*Handlers
	// site is nil if all parts are of local copies.
	site  *site
	doing string
	parts []*part
	// admit is called before each use of the store, and may delay it. It may be nil.
	admit func() error
	// consent is called by a restore once the nodes have fetched all data. If it returns an error, no volume's data is
	// replaced. It is nil for a backup.
	consent func() error

	silence *time.Timer
	// calls counts the nodes' calls that are waiting for the store, so that time spent retrying a bucket does not count towards silenceLimit.
	calls atomic.Int32
	// full is set if the store ran out of space.
	full atomic.Bool
}

// join gives the transfers of several volumes on one node a common set ID, so that the node handles them together.
func join(parts []*part) {
	if len(parts) < 2 {
		return
	}
	id := proposal.RandomID()
	for _, p := range parts {
		p.start.Set, p.start.SetSize = id, len(parts)
	}
}

// run backs up or restores the volumes, and stores the result of each successful one in its part.
func (o *operation) run(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	var watcher sync.WaitGroup
	defer watcher.Wait()
	defer cancel(nil)
	o.silence = time.NewTimer(silenceLimit)
	watcher.Go(func() {
		for ctx.Err() == nil {
			select {
			case <-o.silence.C:
				if o.calls.Load() == 0 {
					cancel(fmt.Errorf("its node has sent nothing for %s", silenceLimit))
				}
			case <-ctx.Done():
			}
		}
	})
	var fetching, running sync.WaitGroup
	fetching.Add(len(o.parts))
	var swapping atomic.Bool
	consent := sync.OnceValue(func() error {
		fetching.Wait()
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		err := o.consent()
		swapping.Store(err == nil)
		return err
	})
	failures := make([]error, len(o.parts))
	for i, p := range o.parts {
		running.Go(func() {
			fetched := sync.OnceFunc(fetching.Done)
			defer fetched()
			p.result, failures[i] = o.runPart(ctx, p, func() error {
				fetched()
				return consent()
			})
			if failures[i] != nil && !swapping.Load() { // once nodes may swap in the data, wait for every part's outcome
				cancel(failures[i])
			}
		})
	}
	running.Wait()
	if err := cmp.Or(failures...); err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	return nil
}

func (o *operation) runPart(ctx context.Context, p *part, consent func() error) (*msg.CopyResult, error) {
	v := &p.start.Volume
	o.progress.Store(v.ID, &backup.Progress{Doing: o.doing})
	defer o.progress.Delete(v.ID)

	p.start.NodeID = v.NodeID
	if p.repository != "" {
		p.start.Key = o.site.KeyOf(p.repository).Bytes()
	}
	conn, err := msg.OpenCopy(ctx, o.cfg.Node(v.NodeID), p.start)
	if err != nil {
		return nil, plainly(v.NodeName, err)
	}
	defer conn.Close()
	conn.OnProgress = func(p msg.CopyProgress) {
		o.silence.Reset(silenceLimit)
		o.progress.Store(v.ID, &backup.Progress{Doing: o.doing, Done: p.Done, Size: p.Size})
	}
	err = o.serve(ctx, p, conn)
	if err == nil && o.consent != nil {
		if err := consent(); err != nil {
			return nil, err
		}
		err = conn.CloseWrite()
	}
	// Writing fails with io.EOF once the node has ended the stream, and its result then says why.
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, plainly(v.NodeName, err)
	}
	result, err := conn.Result()
	return result, plainly(v.NodeName, err)
}

// serve answers a node's calls until it has saved or fetched all data.
func (o *operation) serve(ctx context.Context, p *part, conn *msg.CopyConn) error {
	if p.repository == "" {
		_, err := io.Copy(io.Discard, conn)
		return err
	}
	store := o.site.StoreOf(p.repository)
	if p.logID != "" {
		store = o.site.StoreWithLog(p.repository, p.logID)
	}
	return engine.Serve(ctx, servedStore{store, o}, conn)
}

// orderNode has a node do an operation that exchanges no data.
func (h *Handlers) orderNode(ctx context.Context, start *msg.CopyStart) (*msg.CopyResult, error) {
	conn, err := msg.OpenCopy(ctx, h.cfg.Node(start.NodeID), start)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return conn.Result()
}

// servedStore wraps the store that a node uses, and reports each call to the operation.
type servedStore struct {
	engine.Store
	of *operation
}

func (s servedStore) call(do func() error) error {
	s.of.calls.Add(1)
	defer s.of.calls.Add(-1)
	defer s.of.silence.Reset(silenceLimit)
	if s.of.admit != nil {
		if err := s.of.admit(); err != nil {
			return err
		}
	}
	return do()
}

// Put implements engine.Store.
func (s servedStore) Put(ctx context.Context, name string, data []byte) error {
	err := s.call(func() error { return s.Store.Put(ctx, name, data) })
	if errors.Is(err, syscall.ENOSPC) {
		s.of.full.Store(true)
	}
	return err
}

// Get implements engine.Store.
func (s servedStore) Get(ctx context.Context, name string, offset, length int64) (data []byte, err error) {
	err = s.call(func() (err error) {
		data, err = s.Store.Get(ctx, name, offset, length)
		return err
	})
	return data, err
}

// List implements engine.Store.
func (s servedStore) List(ctx context.Context, prefix string) (objects []engine.Object, err error) {
	err = s.call(func() (err error) {
		objects, err = s.Store.List(ctx, prefix)
		return err
	})
	return objects, err
}
