package mirror

import (
	"bufio"
	"context"
	"errors"
	"io/fs"
	"os"
	"path"

	"github.com/steppe-project/steppe/drivers/storage/tree"
)

func parent(p string) string { return path.Dir(p) }

// reading says whether a tree can change while a round reads it.
type reading int

const (
	live    reading = iota // the tree is being written to
	settled                // the tree has no writers
	hurried                // the tree's writers are waiting for the round to end
)

// diff runs one round. It compares a tree with the index of an earlier state, and writes the differences as records, along with the new index.
type diff struct {
	ctx      context.Context
	reading  reading
	old      *indexReader
	index    *indexWriter
	out      *bufio.Writer
	summer   *summer
	progress func(done int64)

	// pending holds the current entry's parent directories, followed by the entry. pending[:sent] has already been sent. The
	// receiver needs the parent directories of each change, to restore their modification times.
	pending []record
	sent    int
	buffer  []byte

	files, size, growth int64
}

func (d *diff) run(from tree.Walker) error {
	d.buffer = make([]byte, runBytes)
	if err := from.Walk(d.ctx, d.visit); err != nil {
		return err
	}
	for d.old.entry != nil {
		if err := d.remove(); err != nil {
			return err
		}
	}
	if d.old.err != nil {
		return d.old.err
	}
	if err := d.index.close(); err != nil {
		return err
	}
	if err := writeRecord(d.out, record{kind: kindEnd, length: d.growth}); err != nil {
		return err
	}
	return d.out.Flush()
}

// leaveFor drops the pending entries that are not ancestors of path.
func (d *diff) leaveFor(path string) {
	for n := len(d.pending); n > 0; n-- {
		if e := d.pending[n-1].entry; e.IsDir() && tree.Below(path, e.Path) {
			break
		}
		d.pending = d.pending[:n-1]
	}
	d.sent = min(d.sent, len(d.pending))
}

// flush sends the pending entries.
func (d *diff) flush() error {
	for ; d.sent < len(d.pending); d.sent++ {
		if err := writeRecord(d.out, d.pending[d.sent]); err != nil {
			return err
		}
	}
	return nil
}

func (d *diff) send(r record) error {
	if err := d.flush(); err != nil {
		return err
	}
	return writeRecord(d.out, r)
}

// remove handles a deleted file: the old index's current entry, which is no longer in the tree.
func (d *diff) remove() error {
	path := d.old.entry.Path
	d.old.nextEntry()
	d.leaveFor(path)
	if n := len(d.pending); n == 0 || d.pending[n-1].entry.Path != parent(path) {
		return nil // the entry is removed along with its directory
	}
	return d.send(record{kind: kindRemove, entry: &tree.Entry{Path: path}})
}

func (d *diff) visit(f *tree.Found) error {
	if f.Path == "." && !f.IsDir() {
		return errors.New("only a directory can be copied to another node")
	}
	for d.old.entry != nil && tree.Compare(d.old.entry.Path, f.Path) < 0 {
		if err := d.remove(); err != nil {
			return err
		}
	}
	var old *tree.Entry
	if d.old.entry != nil && d.old.entry.Path == f.Path {
		old = d.old.entry
		defer d.old.nextEntry()
	}
	if err := errors.Join(d.old.err, f.ReadXattrs(old)); err != nil {
		return err
	}
	kind := byte(kindCreate)
	if f.Path == "." || old != nil && (old.IsDir() && f.IsDir() || old.HasData() && f.HasData()) {
		kind = kindUpdate
	}
	d.leaveFor(f.Path)
	d.pending = append(d.pending, record{kind: kind, entry: f.Entry})
	if old == nil {
		d.growth += entryBytes
	}
	if differs(old, f.Entry) {
		if err := d.flush(); err != nil {
			return err
		}
	}
	if !f.IsDir() {
		d.files++
	}
	if !f.HasData() {
		return d.index.entry(f.Entry)
	}
	err := d.visitFile(f, old, kind)
	d.size += f.Size
	d.progress(d.size)
	return err
}

// differs reports whether an entry must be sent even if its content is unchanged.
func differs(old, e *tree.Entry) bool {
	if old == nil || e.LinkTo == "" {
		return old == nil || !old.SameMetadata(e)
	}
	// A regular file is updated in place, so its hard links see the change. Other file types are recreated.
	return old.LinkTo != e.LinkTo || old.Type() != tree.TypeRegular || e.Type() != tree.TypeRegular
}

func (d *diff) visitFile(f *tree.Found, old *tree.Entry, kind byte) error {
	if f.Unchanged(old) {
		err := d.index.entry(f.Entry)
		d.old.copyBlocks(d.index)
		return err
	}
	if d.reading == hurried {
		f.Version = tree.Version{} // a reliable Version would make the round wait for the disk
	}
	file, err := f.Open()
	if errors.Is(err, fs.ErrNotExist) && d.reading == live {
		f.Version = tree.Version{} // keep the file as a hole until the next round: hard links may refer to it
	} else if err != nil {
		return err
	}
	if err := d.index.entry(f.Entry); err != nil {
		return errors.Join(err, file.Close())
	}
	blocks := fileDiff{diff: d, size: f.Size, old: d.old}
	if kind == kindCreate {
		blocks.old = &indexReader{number: noBlock}
	}
	if file != nil {
		defer file.Close()
		if err := blocks.read(file); err != nil {
			return err
		}
	}
	return blocks.zeroBefore(noBlock)
}

// fileDiff compares the blocks of one file.
type fileDiff struct {
	*diff
	size int64
	old  *indexReader
}

func (d *fileDiff) read(f *os.File) error {
	for offset := int64(0); offset < d.size; {
		start, end := tree.NextData(f, offset, d.size)
		if start == end {
			break
		}
		for offset = start / blockBytes * blockBytes; offset < end; {
			if d.ctx.Err() != nil {
				return context.Cause(d.ctx)
			}
			chunk := d.buffer[:min(runBytes, (end-offset+blockBytes-1)/blockBytes*blockBytes)]
			if err := tree.ReadAt(f, chunk, offset); err != nil {
				return err
			}
			clear(chunk[min(int64(len(chunk)), d.size-offset):]) // the file may have grown
			if err := d.compare(chunk, offset); err != nil {
				return err
			}
			offset += int64(len(chunk))
			d.progress(d.diff.size + min(offset, d.size))
		}
	}
	return nil
}

// compare sends the runs of changed blocks in a chunk.
func (d *fileDiff) compare(chunk []byte, offset int64) error {
	run := 0 // start of the current run of changed blocks
	for at := 0; at < len(chunk); at += blockBytes {
		changed, err := d.changed(chunk[at:at+blockBytes], (offset+int64(at))/blockBytes)
		if err == nil && !changed {
			err = d.sendData(chunk[run:at], offset+int64(run))
			run = at + blockBytes
		}
		if err != nil {
			return err
		}
	}
	return d.sendData(chunk[run:], offset+int64(run))
}

// changed adds a block to the index, and reports whether its data must be sent.
func (d *fileDiff) changed(block []byte, number int64) (bool, error) {
	sum, filled := d.summer.of(block)
	if !filled {
		return false, nil
	}
	d.index.block(number, sum)
	if err := d.zeroBefore(number); err != nil {
		return false, err
	}
	if d.old.number != number {
		d.growth += min(blockBytes, d.size-number*blockBytes)
		return true, nil
	}
	defer d.old.nextBlock()
	return d.old.sum != sum, nil
}

func (d *fileDiff) sendData(data []byte, offset int64) error {
	if len(data) == 0 {
		return nil
	}
	length := min(int64(len(data)), d.size-offset)
	return d.send(record{kind: kindData, offset: offset, length: length, data: data[:length]})
}

// zeroBefore sends holes for the old index's blocks below a block number, because the file no longer has data there.
func (d *fileDiff) zeroBefore(number int64) error {
	for d.old.number < number {
		first := d.old.number
		next := first
		for ; d.old.number == next && next < number; next++ {
			d.old.nextBlock()
		}
		if length := min(next*blockBytes, d.size) - first*blockBytes; length > 0 {
			if err := d.send(record{kind: kindZero, offset: first * blockBytes, length: length}); err != nil {
				return err
			}
		}
	}
	return nil
}
