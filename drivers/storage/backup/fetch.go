package backup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/steppe-project/steppe/drivers/storage/tree"
)

const (
	// parallelReads requests of up to maxSpanBytes are under way at a time. At 100 ms each, that allows 670 MB/s.
	parallelReads = 8
	maxSpanBytes  = 8 << 20
	// maxGapBytes is the largest gap between two wanted blocks that is read and discarded, so that one request can fetch both.
	maxGapBytes = 512 << 10
	// maxPlanBytes limits the memory for the list of blocks that are sorted by pack file and fetched as one batch. Each entry
	// costs wantedBytes plus the length of its path.
	maxPlanBytes = 32 << 20
	wantedBytes  = 96
)

// wanted is a block to read, with the file that it belongs to.
type wanted struct {
	block
	path  string
	size  int64 // size of the whole file
	order int
}

// span is the byte range of a pack that one request reads.
type span struct {
	blocks     []wanted // all from the same pack, sorted by offset
	start, end int64
}

// fetcher reads blocks grouped by the pack file that holds them, not in tree order, because neighbouring files may have been
// stored by different backups.
type fetcher struct {
	*Repository
	// use gets each block's content, in any order and from several goroutines. It may return ErrDamaged.
	use func(w wanted, data []byte) error

	plan      []wanted
	planBytes int

	mu         sync.Mutex
	lostPacks  map[packID]error
	lostBlocks map[block]error
}

func newFetcher(r *Repository, use func(wanted, []byte) error) *fetcher {
	return &fetcher{Repository: r, use: use, lostPacks: map[packID]error{}, lostBlocks: map[block]error{}}
}

// add queues a block, which is read by the next flush at the latest.
func (f *fetcher) add(ctx context.Context, w wanted) error {
	w.order = len(f.plan)
	f.plan = append(f.plan, w)
	f.planBytes += wantedBytes + len(w.path)
	if f.planBytes < maxPlanBytes {
		return nil
	}
	return f.flush(ctx)
}

// spans returns the read requests for the queued blocks, ordered so that large files are written sequentially.
func (f *fetcher) spans() (out []span) {
	slices.SortFunc(f.plan, func(a, b wanted) int {
		return cmp.Or(bytes.Compare(a.pack[:], b.pack[:]), cmp.Compare(a.offset, b.offset))
	})
	for rest := f.plan; len(rest) > 0; {
		s := span{start: int64(rest[0].offset)}
		for i, w := range rest {
			end := int64(w.offset) + int64(w.length)
			if i > 0 && (w.pack != rest[0].pack || int64(w.offset) > s.end+maxGapBytes || end > s.start+maxSpanBytes) {
				break
			}
			s.blocks, s.end = rest[:i+1], max(s.end, end)
		}
		out = append(out, s)
		rest = rest[len(s.blocks):]
	}
	slices.SortFunc(out, func(a, b span) int { return cmp.Compare(a.blocks[0].order, b.blocks[0].order) })
	return out
}

// flush fetches the queued blocks. It records damaged ones and continues with the rest.
func (f *fetcher) flush(ctx context.Context) error {
	spans := f.spans()
	f.plan, f.planBytes = nil, 0
	readers, ctx := errgroup.WithContext(ctx)
	var taken atomic.Int64
	for range min(parallelReads, len(spans)) {
		readers.Go(func() error {
			sealer := newSealer(f.key)
			for i := taken.Add(1); i <= int64(len(spans)); i = taken.Add(1) {
				if err := f.read(ctx, sealer, spans[i-1]); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return readers.Wait()
}

func (f *fetcher) read(ctx context.Context, sealer *sealer, s span) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	pack := s.blocks[0].pack
	sealed, err := f.store.Get(ctx, packsPrefix+pack.String(), s.start, s.end-s.start)
	if isDamage(err) {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.lostPacks[pack] = err
		return nil
	}
	if err != nil {
		return err
	}
	defer recycle(sealed)
	var data []byte
	for _, w := range s.blocks {
		rest := sealed[min(int64(w.offset)-s.start, int64(len(sealed))):] // the pack may be truncated
		data, err = sealer.openBlock(data[:0], w.id, rest[:min(int(w.length), len(rest))])
		if err == nil {
			err = f.use(w, data)
		}
		if errors.Is(err, ErrDamaged) {
			f.mu.Lock()
			f.lostBlocks[w.block] = err
			f.mu.Unlock()
		} else if err != nil {
			return err
		}
	}
	return nil
}

// run walks a backup with a visitor that queues blocks, and reads them. If blocks are lost, a second walk finds the affected
// files. For that walk, name must return the same paths as the visitor's enter did.
func (f *fetcher) run(ctx context.Context, h *head, v visitor, name func(*tree.Entry) (string, error)) (*Damage, error) {
	damage, err := f.walk(ctx, h, v)
	if err == nil {
		err = f.flush(ctx)
	}
	if err != nil {
		return nil, err
	}
	if len(f.lostPacks)+len(f.lostBlocks) == 0 {
		return damage, nil
	}
	return f.walk(ctx, h, visitor{enter: name, visit: func(_ context.Context, b block) error {
		if err := cmp.Or(f.lostPacks[b.pack], f.lostBlocks[b]); err != nil {
			return blockError{err}
		}
		return nil
	}})
}
