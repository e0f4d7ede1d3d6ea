package mirror

import (
	"bufio"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/storage/tree"
	"github.com/steppe-project/steppe/internal/durable"
)

// keptIndexes is how many indexes are kept: two each for a standby and a move, because the sender may not know whether the last
// pass was completed.
const keptIndexes = 4

// A disk counts as full if its free space is below both 1/fullShare of its size and fullBytes, or if fewer than fullInodes inodes are free.
const (
	fullShare  = 50
	fullBytes  = 64 << 20
	fullInodes = 16
)

// Sender is the sending end of one incremental transfer of a directory tree. After an error it can only be closed.
type Sender struct {
	// Progress, if set, is called with the number of bytes that the current scan of the tree has processed.
	Progress func(done int64)
	// Files and Size are the number and total size of the files found by the last scan of the tree.
	Files, Size int64

	dir     string
	cramped bool // the disk has no room for the index, so this transfer keeps it in memory
	conn    *counter
	answers *bufio.Reader
	key     sumKey
	base    passID   // the state of the receiver's copy before this pass
	index   *os.File // describes everything sent to the receiver so far
	starts  []int64  // offsets of index's entries and end; set after a round with a watch
}

type counter struct {
	io.Writer
	written int64
}

func (c *counter) Write(p []byte) (int, error) {
	n, err := c.Writer.Write(p)
	c.written += int64(n)
	return n, err
}

// roomWriter is a writer that returns an error instead of filling up the disk.
type roomWriter struct {
	io.Writer
	room tree.Room
}

func (w *roomWriter) Write(p []byte) (int, error) {
	if err := w.room.Take(int64(len(p))); err != nil {
		return 0, err
	}
	return w.Writer.Write(p)
}

// Begin starts a transfer to the Copy.Receive call at the other end of conn. dir caches the indexes of this tree's earlier
// transfers, and may be deleted between transfers. The caller must close the Sender.
func Begin(conn io.ReadWriter, dir string) (*Sender, error) {
	s := &Sender{dir: dir, conn: &counter{Writer: conn}, answers: bufio.NewReaderSize(conn, bufferBytes)}
	var hello [1 + len(passID{})]byte
	if _, err := io.ReadFull(s.answers, hello[:]); err != nil {
		return nil, tree.Truncated(err)
	}
	if hello[0] != version {
		return nil, fmt.Errorf("the other node copies volumes in format %d, and this one in format %d: upgrade the older agent", hello[0], version)
	}
	s.base = passID(hello[1:])
	err := os.MkdirAll(dir, 0o700)
	if durable.OutOfSpace(err) || isFull(dir) {
		s.cramped = true
		err = nil
	}
	if err == nil && s.openIndex() {
		_, err = s.conn.Write([]byte{haveIndex})
	} else if err == nil {
		err = s.fetchIndex()
	}
	if err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

// isFull reports whether a disk may be too full for an index. Sending must still work then, since a full disk is a common
// reason to move a volume.
func isFull(dir string) bool {
	var st unix.Statfs_t
	if unix.Statfs(dir, &st) != nil || st.Blocks == 0 {
		return false
	}
	size, free := st.Blocks*uint64(st.Bsize), st.Bfree*uint64(st.Bsize)
	return free < min(size/fullShare, fullBytes) || st.Files > 0 && st.Ffree < fullInodes
}

func (s *Sender) indexPath(id passID) string { return filepath.Join(s.dir, hex.EncodeToString(id[:])) }

func readIndex(f *os.File) *indexReader {
	return newIndexReader(bufio.NewReaderSize(io.NewSectionReader(f, 0, math.MaxInt64), bufferBytes))
}

// openIndex opens the index that describes the receiver's copy, if the sender still has it and it is readable to its end.
func (s *Sender) openIndex() bool {
	f, err := os.Open(s.indexPath(s.base))
	if err != nil {
		return false
	}
	x := readIndex(f)
	for x.entry != nil {
		x.nextEntry()
	}
	if x.err != nil {
		_ = f.Close()
		return false
	}
	s.index, s.key = f, x.key
	return true
}

func (s *Sender) fetchIndex() error {
	rand.Read(s.key[:])
	if _, err := s.conn.Write(append([]byte{needIndex}, s.key[:]...)); err != nil {
		return err
	}
	f, to, err := s.draftIndex()
	if err != nil {
		return err
	}
	s.index = f
	from := newIndexReader(s.answers)
	for ; from.entry != nil; from.nextEntry() {
		from.entry.Version = tree.Version{} // the receiver's Versions mean nothing on this machine
		if err := to.entry(from.entry); err != nil {
			return err
		}
		from.copyBlocks(to)
	}
	return errors.Join(from.err, to.close())
}

// draftIndex creates the file for the next index. The file replaces the previous draft under the same name; that one stays
// readable as long as it is open.
func (s *Sender) draftIndex() (*os.File, *indexWriter, error) {
	f, err := s.newDraft()
	if err != nil {
		return nil, nil, err
	}
	return f, newIndexWriter(f, s.key), nil
}

func (s *Sender) newDraft() (*os.File, error) {
	if s.cramped {
		fd, err := unix.MemfdCreate("index", unix.MFD_CLOEXEC)
		if err != nil {
			return nil, os.NewSyscallError("memfd_create", err)
		}
		return os.NewFile(uintptr(fd), "index in memory"), nil
	}
	name := filepath.Join(s.dir, "draft")
	if err := durable.Remove(name); err != nil {
		return nil, err
	}
	return os.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
}

// round scans the tree once, writes to out what differs from the index old, and returns the new index.
func (s *Sender) round(ctx context.Context, from tree.Walker, old *indexReader, how reading, out io.Writer, progress func(int64)) (*os.File, error) {
	summer, err := newSummer(s.key)
	if err != nil {
		return nil, err
	}
	next, index, err := s.draftIndex()
	if err != nil {
		return nil, err
	}
	if progress == nil {
		progress = func(int64) {}
	}
	_, watched := from.(*tree.Watch)
	if watched {
		index.starts = []int64{}
	}
	d := &diff{
		ctx: ctx, reading: how, old: old, index: index, out: bufio.NewWriterSize(out, bufferBytes),
		summer: summer, progress: progress,
	}
	if err := d.run(from); err != nil {
		return nil, errors.Join(err, next.Close())
	}
	if watched {
		s.starts = index.starts
	}
	s.Files, s.Size = d.files, d.size
	return next, nil
}

func (s *Sender) send(ctx context.Context, from *tree.Directory, walker tree.Walker, how reading) error {
	if err := s.sendRenames(ctx, from); err != nil {
		return err
	}
	next, err := s.round(ctx, walker, readIndex(s.index), how, s.conn, s.Progress)
	if err == nil {
		_ = s.index.Close() // no data can be lost: the file was already flushed
		s.index = next
	}
	return err
}

// Live sends a tree that is being written to. The result is not consistent, but leaves less for a later round to send.
func (s *Sender) Live(ctx context.Context, from *tree.Directory) error {
	return s.send(ctx, from, from, live)
}

// Snapshot sends a tree that cannot change.
func (s *Sender) Snapshot(ctx context.Context, from *tree.Directory) error {
	return s.send(ctx, from, from, settled)
}

// Stopped sends a tree whose writers are stopped until the transfer ends.
func (s *Sender) Stopped(ctx context.Context, from *tree.Directory) error {
	return s.send(ctx, from, from, hurried)
}

// Finish ends the transfer, and waits until the receiver has it on disk. at is the time as of which the copy is consistent. It
// is zero if the tree was last sent with Live, while it could still change.
func (s *Sender) Finish(at time.Time) error {
	var id passID
	rand.Read(id[:])
	finish := record{kind: kindFinish, length: int64(len(id)), data: id[:]}
	if !at.IsZero() {
		finish.offset = at.UnixNano()
	}
	w := bufio.NewWriter(s.conn)
	if err := errors.Join(writeRecord(w, finish), w.Flush()); err != nil {
		return err
	}
	// Errors are ignored: without the stored index, the next transfer is only slower.
	if !s.cramped && s.index.Sync() == nil && os.Rename(s.index.Name(), s.indexPath(id)) == nil {
		_ = durable.SyncDir(s.dir)
		s.prune()
	}
	answer, err := s.answers.ReadByte()
	if err != nil {
		return tree.Truncated(err)
	}
	if answer != kindFinish {
		return errProtocol
	}
	_ = os.Remove(s.indexPath(s.base))
	return nil
}

// prune removes all but the newest indexes.
func (s *Sender) prune() {
	entries, _ := os.ReadDir(s.dir)
	var files []fs.FileInfo
	for _, e := range entries {
		if info, err := e.Info(); err == nil {
			files = append(files, info)
		}
	}
	slices.SortFunc(files, func(a, b fs.FileInfo) int { return b.ModTime().Compare(a.ModTime()) })
	for _, info := range files[min(keptIndexes, len(files)):] {
		_ = os.Remove(filepath.Join(s.dir, info.Name()))
	}
}

// Sent returns the bytes that have been sent.
func (s *Sender) Sent() int64 { return s.conn.written }

// Close releases the Sender's resources.
func (s *Sender) Close() {
	_ = s.index.Close() // closing a nil file is safe
	_ = os.Remove(filepath.Join(s.dir, "draft"))
}
