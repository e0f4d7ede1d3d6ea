package mirror

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/storage/tree"
)

// Instant sends a consistent copy of a tree that is in use. It first sends the live tree, then pauses the writers and reads
// what has changed. Those blocks are spooled to the local disk, so that network speed does not affect the length of the pause.
func (s *Sender) Instant(ctx context.Context, from *tree.Directory, writers tree.Writers) error {
	if s.cramped {
		return fmt.Errorf("the disk of %s has no room for the changes of a pause: free space there, or move the volume: %w", s.dir, unix.ENOSPC)
	}
	watch := from.Watch(s.dir, writers)
	defer watch.Close()
	if err := writers.CatchUp(ctx, func() error { return s.send(ctx, from, watch, live) }, watch.Changed); err != nil {
		return err
	}
	r := &pausedRound{Sender: s}
	defer r.close()
	err := writers.Pause(ctx, func(ctx context.Context) error {
		return watch.Read(ctx, func(c *tree.Changes) error { return r.read(ctx, from, c) })
	})
	watch.Close()
	if err == nil && r.changes != nil {
		err = r.completeIndex()
	}
	if err != nil {
		return err
	}
	s.index, r.next = r.next, s.index
	_, err = io.CopyBuffer(s.conn, io.NewSectionReader(r.spool, 0, math.MaxInt64), make([]byte, bufferBytes))
	return err
}

// pausedRound holds the records and index written during a pause. They cover the changed part of the tree, or the whole tree if
// changes is nil.
type pausedRound struct {
	*Sender
	changes     *tree.Changes
	spool, next *os.File
}

func (r *pausedRound) close() {
	_ = r.spool.Close() // closing a nil file is safe
	_ = r.next.Close()
}

func (r *pausedRound) read(ctx context.Context, from tree.Walker, c *tree.Changes) (err error) {
	r.close() // discard the files of an earlier attempt
	if r.spool, err = tree.TempFile(r.dir); err != nil {
		return err
	}
	r.changes = c
	old := readIndex(r.index)
	if c != nil {
		from, old = c, r.excerpt(c.Positions())
	}
	r.next, err = r.round(ctx, from, old, hurried, &roomWriter{r.spool, tree.Room{Dir: r.dir}}, nil)
	return err
}

// excerpt returns a copy of the sender's index that has only the selected entries.
func (s *Sender) excerpt(positions []int) *indexReader {
	parts := []io.Reader{bytes.NewReader(s.key[:])}
	for _, i := range positions {
		parts = append(parts, io.NewSectionReader(s.index, s.starts[i], s.starts[i+1]-s.starts[i]))
	}
	parts = append(parts, bytes.NewReader([]byte{0}))
	return newIndexReader(bufio.NewReaderSize(io.MultiReader(parts...), bufferBytes))
}

// completeIndex adds the unchanged entries to the index that was built while the writers were paused, so that it covers the whole tree.
func (r *pausedRound) completeIndex() error {
	whole, to, err := r.draftIndex()
	if err != nil {
		return err
	}
	old, fresh := readIndex(r.index), readIndex(r.next)
	defer r.next.Close()
	r.next = whole
	r.Files, r.Size = 0, 0
	for old.entry != nil || fresh.entry != nil {
		from := old
		if old.entry == nil || fresh.entry != nil && tree.Compare(fresh.entry.Path, old.entry.Path) < 0 {
			from = fresh
		}
		if e := from.entry; from == fresh || !r.changes.Replaces(e.Path) {
			_ = to.entry(e) // close reports any error
			from.copyBlocks(to)
			if !e.IsDir() {
				r.Files++
			}
			if e.HasData() {
				r.Size += e.Size
			}
		}
		from.nextEntry()
	}
	return errors.Join(old.err, fresh.err, to.close())
}
