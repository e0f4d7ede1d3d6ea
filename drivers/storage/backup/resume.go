package backup

import (
	"bytes"
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
)

// After each full pack, a note object is stored that lists the pack's blocks. A failed backup has no manifest, so the notes are
// what lets the next backup reuse its blocks.

const (
	notesPrefix = "unfinished/"
	// maxNotedBlocks limits how many blocks of failed backups are remembered for reuse. That takes at most 256 MiB of memory,
	// and covers 4 TiB of large files.
	maxNotedBlocks = 4 << 20
)

func noteName(pack string) string { return notesPrefix + NewID(time.Now()) + "." + pack }

// parseNote returns the pack that a note object describes, and when the pack was stored.
func parseNote(name string) (pack string, at time.Time, ok bool) {
	rest, isNote := strings.CutPrefix(name, notesPrefix)
	id, pack, _ := strings.Cut(rest, ".")
	at, ok = TimeOf(id)
	return pack, at, ok && isNote
}

// notedBlocks lists the blocks that failed backups have already stored, sorted by id.
type notedBlocks []block

func compareIDs(a, b block) int { return bytes.Compare(a.id[:], b.id[:]) }

func (n notedBlocks) find(id blockID) (block, bool) {
	if i, ok := slices.BinarySearchFunc(n, block{id: id}, compareIDs); ok {
		return n[i], true
	}
	return block{}, false
}

// loadNotes returns the blocks that failed backups have already stored in intact pack files, so that they need not be uploaded again.
func (s *saver) loadNotes(ctx context.Context) (notedBlocks, error) {
	objects, err := s.store.List(ctx, notesPrefix)
	if err != nil {
		return nil, err
	}
	var mu sync.Mutex
	var all notedBlocks
	readers, ctx := errgroup.WithContext(ctx)
	readers.SetLimit(parallelReads)
	for _, o := range objects {
		pack, _, ok := parseNote(o.Name)
		if !ok || s.sizes[pack] == 0 {
			continue
		}
		readers.Go(func() error {
			blocks, err := s.readNote(ctx, o.Name, s.sizes[pack])
			if isDamage(err) {
				return nil // skip the note; the blocks it lists are simply stored again
			}
			mu.Lock()
			defer mu.Unlock()
			all = append(all, blocks[:min(len(blocks), maxNotedBlocks-len(all))]...)
			return err
		})
	}
	err = readers.Wait()
	slices.SortFunc(all, compareIDs)
	return all, err
}

func (s *saver) readNote(ctx context.Context, name string, packSize int64) (blocks []block, err error) {
	sealed, err := s.store.Get(ctx, name, 0, -1)
	if err != nil {
		return nil, err
	}
	note, err := newSealer(s.key).open(nil, []byte(name), sealed)
	if err != nil || len(note)%blockRecordBytes != 0 {
		return nil, ErrDamaged
	}
	var size int64
	for record := range slices.Chunk(note, blockRecordBytes) {
		b := parseBlock(record)
		size += int64(b.length)
		blocks = append(blocks, b)
	}
	if size != packSize {
		return nil, ErrDamaged
	}
	return blocks, nil
}
