package backup

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"io/fs"
	"slices"
	"strings"
)

type (
	blockID [32]byte
	packID  [16]byte
)

func newPackID() (id packID) {
	_, _ = rand.Read(id[:]) // it never fails
	return id
}

func (id packID) String() string { return hex.EncodeToString(id[:]) }

// block says where one piece of a file is stored.
type block struct {
	index          uint64 // position in the file, in units of blockBytes
	id             blockID
	pack           packID
	offset, length uint32 // location of the sealed block within its pack
}

const blockRecordBytes = 64

func (b *block) append(dst []byte) []byte {
	dst = binary.BigEndian.AppendUint64(dst, b.index)
	dst = append(append(dst, b.id[:]...), b.pack[:]...)
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(dst, b.offset), b.length)
}

func parseBlock(record []byte) block {
	return block{
		index: binary.BigEndian.Uint64(record), id: blockID(record[8:40]), pack: packID(record[40:56]),
		offset: binary.BigEndian.Uint32(record[56:]), length: binary.BigEndian.Uint32(record[60:]),
	}
}

func (s *sealer) idOf(data []byte) blockID { return s.idKey.sum(data) }

// openBlock decrypts a block and appends its content to dst. It returns ErrDamaged if the block is corrupt.
func (s *sealer) openBlock(dst []byte, id blockID, sealed []byte) ([]byte, error) {
	data, err := s.open(dst, id[:], sealed)
	if err == nil && s.idOf(data) != id {
		return nil, ErrDamaged
	}
	return data, err
}

// packSizes returns the sizes of the pack files in a store, leaving out those that are marked as damaged.
func packSizes(ctx context.Context, s Store) (map[string]int64, error) {
	objects, err := s.List(ctx, "")
	if err != nil {
		return nil, err
	}
	sizes := map[string]int64{}
	for _, o := range objects {
		if pack, ok := strings.CutPrefix(o.Name, packsPrefix); ok {
			sizes[pack] = o.Size
		}
	}
	for _, o := range objects {
		if pack, ok := strings.CutPrefix(o.Name, damagedPrefix); ok {
			delete(sizes, pack)
		}
	}
	return sizes, nil
}

// packWriter collects encrypted blocks into pack files. It uploads one pack while it fills the next.
type packWriter struct {
	store  Store
	sealer *sealer
	// sizes records the size of each stored pack, and stored is the sum of those sizes.
	sizes  map[string]int64
	stored int64

	id            packID
	filling, sent []byte
	note          []byte     // lists the blocks of the pack being filled, for resuming
	upload        chan error // nil if no upload is in progress
}

// add appends a sealed block to the current pack, and records its location in b.
func (w *packWriter) add(ctx context.Context, b *block, sealed []byte) error {
	if len(w.filling) == 0 {
		w.id = newPackID()
	}
	if len(w.filling)+len(sealed) > blockBytes { // grow the buffer once; growing it gradually would create garbage
		w.filling = slices.Grow(w.filling, packBytes+2*blockBytes-len(w.filling))
	}
	b.pack, b.offset, b.length = w.id, uint32(len(w.filling)), uint32(len(sealed))
	w.filling = append(w.filling, sealed...)
	w.note = b.append(w.note)
	if !w.full() {
		return nil
	}
	return w.send(ctx)
}

func (w *packWriter) full() bool { return max(len(w.filling), len(w.note)) >= packBytes }

func (w *packWriter) send(ctx context.Context) error {
	if err := w.wait(); err != nil || len(w.filling) == 0 {
		return err
	}
	name, data, done := w.id.String(), w.filling, make(chan error, 1)
	notedAs := noteName(name)
	var note []byte
	if w.full() {
		note = w.sealer.seal(nil, []byte(notedAs), w.note)
	}
	w.note = w.note[:0]
	w.filling, w.sent, w.upload = w.sent[:0], data, done
	w.sizes[name] = int64(len(data))
	w.stored += int64(len(data))
	go func() {
		err := w.store.Put(ctx, packsPrefix+name, data)
		if err == nil && note != nil {
			err = w.store.Put(ctx, notedAs, note)
		}
		done <- err
	}()
	return nil
}

// wait waits for the pack that is being stored.
func (w *packWriter) wait() error {
	if w.upload == nil {
		return nil
	}
	err := <-w.upload
	w.upload = nil
	return err
}

// flush returns once all blocks are stored.
func (w *packWriter) flush(ctx context.Context) error {
	if err := w.send(ctx); err != nil {
		return err
	}
	return w.wait()
}

// A file's blocks are spread over the packs of all backups that changed the file, in ascending order within each pack. So a
// reader buffers a window of several packs, and enlarges the windows that it reads sequentially.
const (
	maxWindows     = 8
	minWindowBytes = 64 << 10
	maxWindowBytes = 4 << 20
)

type window struct {
	pack   packID
	offset int64
	data   []byte
}

// packReader reads blocks in manifest order. A backup uses it to copy existing blocks into new pack files.
type packReader struct {
	store   Store
	sealer  *sealer
	windows []window // the most recently used is last
	// lost holds the packs that are missing or unreadable.
	lost map[packID]error
	data []byte
}

func newPackReader(r *Repository) *packReader {
	return &packReader{store: r.store, sealer: newSealer(r.key), lost: map[packID]error{}}
}

// isDamage reports whether a read failed because the object is damaged, and not because the store could not be reached.
func isDamage(err error) bool { return errors.Is(err, ErrDamaged) || errors.Is(err, fs.ErrNotExist) }

// read returns a block's content, both decrypted and as stored. Both slices are valid until the next call.
func (r *packReader) read(ctx context.Context, b block) (data, sealed []byte, err error) {
	if err := errors.Join(ctx.Err(), r.lost[b.pack]); err != nil {
		return nil, nil, err
	}
	start, end := int64(b.offset), int64(b.offset)+int64(b.length)
	var w window
	if i := slices.IndexFunc(r.windows, func(w window) bool { return w.pack == b.pack }); i >= 0 {
		w = r.windows[i]
		r.windows = slices.Delete(r.windows, i, i+1)
	} else if len(r.windows) == maxWindows {
		r.windows = slices.Delete(r.windows, 0, 1)
	}
	if size := int64(len(w.data)); start < w.offset || end > w.offset+size {
		want := int64(minWindowBytes)
		if start >= w.offset && start <= w.offset+2*size {
			want = min(max(want, 4*size), maxWindowBytes)
		}
		w = window{pack: b.pack, offset: start}
		w.data, err = r.store.Get(ctx, packsPrefix+b.pack.String(), start, max(want, end-start))
		if isDamage(err) {
			r.lost[b.pack] = err
		}
		if err != nil {
			return nil, nil, err
		}
	}
	r.windows = append(r.windows, w)
	if end > w.offset+int64(len(w.data)) {
		return nil, nil, ErrDamaged
	}
	sealed = w.data[start-w.offset : end-w.offset]
	r.data, err = r.sealer.openBlock(r.data[:0], b.id, sealed)
	return r.data, sealed, err
}
