package backup

import (
	"bytes"
	"context"
	"encoding/hex"
	"fmt"
	"hash/crc32"
	"iter"
	"sync"

	"github.com/steppe-project/steppe/drivers/storage/tree"
)

// A manifest is a sequence of records: each entry of the tree, followed by its blocks.
const (
	entryTag = 'E'
	blockTag = 'B'
)

// A manifest is cut into parts before certain paths, so that a change to a few files leaves most parts as they were.
const (
	entriesPerPart = 2048 // on average
	minPartBytes   = 32 << 10
	maxPartBytes   = 1 << 20
)

// record is one item of a manifest: a tree entry or, if the entry is nil, a block of the preceding entry.
type record struct {
	entry *tree.Entry
	block block
}

// lostPart is the error for a part of a manifest that cannot be read.
type lostPart struct {
	pack  string
	cause error
}

func (e *lostPart) Error() string {
	return fmt.Sprintf("the object %s is damaged or missing", packsPrefix+e.pack)
}
func (e *lostPart) Unwrap() error { return ErrDamaged }

// records iterates over the records of a manifest. After yielding a lostPart error for an unreadable part, it can continue with the next part.
func (r *Repository) records(ctx context.Context, h *head) iter.Seq2[record, error] {
	return func(yield func(record, error) bool) {
		s := newSealer(r.key)
		var data []byte
		for part := range r.fetchParts(ctx, h.Manifest) {
			var err error
			data, err = part.open(s, data[:0])
			for rest := bytes.NewBuffer(data); err == nil && rest.Len() > 0; {
				var next record
				next, err = readRecord(rest)
				if err == nil && !yield(next, nil) {
					return
				}
			}
			if isDamage(err) {
				err = &lostPart{pack: part.Pack, cause: err}
			}
			if err != nil && (!yield(record{}, err) || !isDamage(err)) {
				return
			}
		}
	}
}

// fetchedPart is a part of a manifest as the store has it.
type fetchedPart struct {
	manifestPart
	sealed []byte
	err    error
}

// fetchParts yields parts in their order, and fetches several at a time.
func (r *Repository) fetchParts(ctx context.Context, parts []manifestPart) iter.Seq[fetchedPart] {
	return func(yield func(fetchedPart) bool) {
		var reads sync.WaitGroup
		defer reads.Wait()
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		var ahead []chan fetchedPart
		for i := range parts {
			for _, part := range parts[i+len(ahead) : min(i+parallelReads, len(parts))] {
				fetched := make(chan fetchedPart, 1)
				ahead = append(ahead, fetched)
				reads.Go(func() {
					sealed, err := r.store.Get(ctx, packsPrefix+part.Pack, 0, -1)
					fetched <- fetchedPart{part, sealed, err}
				})
			}
			if !yield(<-ahead[0]) {
				return
			}
			ahead = ahead[1:]
		}
	}
}

func (p fetchedPart) open(s *sealer, dst []byte) ([]byte, error) {
	id, err := hex.DecodeString(p.Block)
	if err != nil || len(id) != len(blockID{}) {
		return nil, ErrDamaged
	}
	if p.err != nil {
		return nil, p.err
	}
	return s.openBlock(dst, blockID(id), p.sealed)
}

func readRecord(part *bytes.Buffer) (record, error) {
	tag, _ := part.ReadByte() // cannot fail: the part is not empty
	if tag == blockTag && part.Len() >= blockRecordBytes {
		return record{block: parseBlock(part.Next(blockRecordBytes))}, nil
	}
	if tag != entryTag {
		return record{}, ErrDamaged
	}
	e, err := tree.ReadEntry(part)
	if err != nil || tree.CheckPath(e.Path) != nil {
		return record{}, ErrDamaged
	}
	return record{entry: e}, nil
}

// manifestWriter stores a manifest in parts, and lists those parts in the backup's head.
type manifestWriter struct {
	store  Store
	sealer *sealer
	head   *head
	// present maps each manifest part that is already stored to its pack. sizes holds the sizes of those packs.
	present map[string]string
	sizes   map[string]int64
	part    []byte
}

func (w *manifestWriter) addEntry(ctx context.Context, e *tree.Entry) error {
	boundary := len(w.part) >= minPartBytes && crc32.ChecksumIEEE([]byte(e.Path))%entriesPerPart == 0
	if boundary || len(w.part) >= maxPartBytes {
		if err := w.flush(ctx); err != nil {
			return err
		}
	}
	w.part = tree.AppendEntry(append(w.part, entryTag), e)
	return nil
}

func (w *manifestWriter) addBlock(ctx context.Context, b block) error {
	if len(w.part) >= maxPartBytes {
		if err := w.flush(ctx); err != nil {
			return err
		}
	}
	w.part = b.append(append(w.part, blockTag))
	return nil
}

func (w *manifestWriter) flush(ctx context.Context) error {
	id := w.sealer.idOf(w.part)
	part := manifestPart{Block: hex.EncodeToString(id[:])}
	part.Pack = w.present[part.Block]
	if part.Pack == "" {
		part.Pack = newPackID().String()
		sealed := w.sealer.seal(nil, id[:], w.part)
		if err := w.store.Put(ctx, packsPrefix+part.Pack, sealed); err != nil {
			return err
		}
		w.sizes[part.Pack] = int64(len(sealed))
		w.head.Stored += int64(len(sealed))
	}
	w.head.Manifest = append(w.head.Manifest, part)
	w.head.Packs[part.Pack] = w.sizes[part.Pack]
	w.part = w.part[:0]
	return nil
}
