package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"runtime"
	"sync"

	"github.com/steppe-project/steppe/drivers/storage/tree"
)

const (
	maxWorkers = 4
	// maxQueued limits how many manifest records may wait for an earlier block to be processed.
	maxQueued = 64
	// minParallelBytes is the smallest block that is worth handing to another goroutine.
	minParallelBytes = 32 << 10
	// maxLargeBlocks limits how many blocks are deduplicated across the whole tree. Because of this limit, only large blocks are tracked.
	maxLargeBlocks = 1 << 15
	minLargeBytes  = 16 << 10
)

// largeBlocks indexes large blocks by content, so that the data of renamed or copied files is not stored again. Smaller blocks
// are not indexed, to save memory, and are reused only at the same path and offset.
type largeBlocks struct {
	mu   sync.Mutex
	byID map[blockID]block
}

func newLargeBlocks() *largeBlocks { return &largeBlocks{byID: map[blockID]block{}} }

func (l *largeBlocks) add(b block) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, ok := l.byID[b.id]; ok || b.length >= minLargeBytes && len(l.byID) < maxLargeBlocks {
		l.byID[b.id] = b
	}
}

func (l *largeBlocks) find(id blockID) (block, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	b, ok := l.byID[id]
	return b, ok
}

// worker holds the buffers and state needed to hash and seal one block.
type worker struct {
	sealer       *sealer
	data, sealed []byte
	// block is the result. Its location is set if the data is already stored; otherwise the caller must store sealed.
	block block
	busy  sync.WaitGroup
}

func newWorkers(k Key) []*worker {
	workers := make([]*worker, min(runtime.GOMAXPROCS(0)+1, maxWorkers))
	for i := range workers {
		workers[i] = &worker{sealer: newSealer(k), data: make([]byte, blockBytes)}
	}
	return workers
}

// process hashes the block at the given index, and seals it unless it is already stored. old is the previous manifest's block at that index.
func (w *worker) process(index uint64, old block, s *saver) {
	id := w.sealer.idOf(w.data)
	w.block = old
	if old.id != id {
		w.block, _ = s.large.find(id)
	}
	if w.block.length == 0 {
		w.block, _ = s.noted.find(id)
	}
	if w.block.length == 0 {
		w.sealed = w.sealer.seal(w.sealed[:0], id[:], w.data)
	}
	w.block.index, w.block.id = index, id
}

// queued is a record of the new manifest, or a block that a worker is still processing.
type queued struct {
	record
	worker *worker
}

// pass reads a tree once. It stores the blocks that the previous manifest lacks, and builds the next manifest.
type pass struct {
	*saver
	source tree.Source
	live   bool // the tree may change meanwhile
	// online is set if what was read counts although the tree changes. keepsKnown is set if no file that base has is read again.
	online, keepsKnown bool

	base  *spool
	next  *spool
	idle  []*worker
	queue []queued
	done  int64
}

func (p *pass) run(ctx context.Context) (_ *spool, err error) {
	p.next, err = newSpool(p.Scratch)
	if err != nil {
		return nil, err
	}
	defer func() {
		for _, q := range p.queue {
			if q.worker != nil {
				q.worker.busy.Wait()
			}
		}
		if err != nil {
			p.next.close()
		}
	}()
	known := p.base.cursor()
	for e, err := range p.source.Entries(ctx) {
		if err != nil {
			return nil, err
		}
		old, err := known.find(e.Path)
		if err != nil {
			return nil, err
		}
		if err := p.add(ctx, e, old); err != nil {
			return nil, err
		}
	}
	for len(p.queue) > 0 {
		if err := p.dequeue(ctx); err != nil {
			return nil, err
		}
	}
	return p.next, p.next.finish()
}

func (p *pass) add(ctx context.Context, e *tree.Entry, old spooled) error {
	switch {
	case !e.HasData() || e.Size == 0:
	case e.Unchanged(old.Entry), p.keepsKnown && old.Entry != nil:
		for b, err := range p.base.blocksIn(old.from, old.to) {
			if err == nil {
				err = p.enqueue(ctx, queued{record: record{block: b}})
			}
			if err != nil {
				return err
			}
		}
	default:
		err := p.read(ctx, e, p.base.blockCursor(old.from, old.to))
		if p.online && errors.As(err, new(changedError)) {
			return nil
		}
		if p.live && errors.As(err, new(changedError)) {
			incomplete := *e
			incomplete.Version = tree.Version{}
			e = &incomplete
		} else if err != nil {
			return err
		}
	}
	if e.HasData() {
		p.done += e.Size
		p.report(p.done)
	}
	return p.enqueue(ctx, queued{record: record{entry: e}})
}

// report reports the backup's progress. If the tree is read several times, it uses the read that has got furthest.
func (s *saver) report(done int64) {
	if s.Progress == nil || done <= s.reported {
		return
	}
	s.reported = done
	if done > s.expected {
		s.expected = 0
	}
	s.Progress(done, s.expected)
}

// changedError reports that a file changed after it was listed.
type changedError string

func (e changedError) Error() string {
	return fmt.Sprintf("%q was removed or shortened while it was read", string(e))
}

// read queues the blocks of a file, except those that have only zeros.
func (p *pass) read(ctx context.Context, e *tree.Entry, oldBlocks *blockCursor) error {
	f, err := p.source.Open(e)
	if errors.Is(err, fs.ErrNotExist) {
		return changedError(e.Path)
	}
	if err != nil {
		return err
	}
	defer f.Close()
	for offset := int64(0); offset < e.Size; offset += blockBytes {
		for len(p.idle) == 0 && err == nil {
			err = p.dequeue(ctx)
		}
		if err := errors.Join(err, ctx.Err()); err != nil {
			return err
		}
		if p.Yield != nil && (p.live || p.online) {
			p.Yield()
		}
		w := p.idle[len(p.idle)-1]
		w.data = w.data[:min(blockBytes, e.Size-offset)]
		switch n, err := f.ReadAt(w.data, offset); {
		case errors.Is(err, io.EOF) && p.online:
			clear(w.data[n:])
		case errors.Is(err, io.EOF):
			return changedError(e.Path)
		case err != nil:
			return err
		}
		p.report(p.done + offset)
		if tree.AllZero(w.data) { // skip ahead, because a sparse file's hole may be far too large to read
			data, _ := tree.NextData(f, offset+blockBytes, e.Size)
			offset = max(offset, (data/blockBytes-1)*blockBytes)
			continue
		}
		index := uint64(offset / blockBytes)
		old, err := oldBlocks.seek(index)
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		p.idle = p.idle[:len(p.idle)-1]
		if len(w.data) < minParallelBytes {
			w.process(index, old, p.saver)
		} else {
			w.busy.Go(func() { w.process(index, old, p.saver) })
		}
		if err := p.enqueue(ctx, queued{worker: w}); err != nil {
			return err
		}
	}
	return nil
}

func (p *pass) enqueue(ctx context.Context, q queued) error {
	p.queue = append(p.queue, q)
	if len(p.queue) < maxQueued {
		return nil
	}
	return p.dequeue(ctx)
}

// dequeue writes the oldest record of the queue.
func (p *pass) dequeue(ctx context.Context) error {
	q := p.queue[0]
	p.queue = p.queue[1:]
	if q.entry != nil {
		return p.next.addEntry(q.entry)
	}
	if w := q.worker; w != nil {
		w.busy.Wait()
		p.idle = append(p.idle, w)
		q.block = w.block
		if twin, ok := p.large.find(q.block.id); ok && q.block.length == 0 { // another worker had the same data
			q.block.pack, q.block.offset, q.block.length = twin.pack, twin.offset, twin.length
		}
		if q.block.length == 0 {
			if err := p.packs.add(ctx, &q.block, w.sealed); err != nil {
				return err
			}
			p.large.add(q.block)
		}
	}
	return p.next.addBlock(q.block)
}
