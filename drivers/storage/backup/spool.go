package backup

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"

	"github.com/steppe-project/steppe/drivers/storage/tree"
)

// spool holds a manifest in two unnamed temporary files. An entry is added after its blocks, because only then is it known
// whether the blocks are complete, and so whether the entry's Version can be trusted.
type spool struct {
	entries, blocks *spoolFile
}

type spoolFile struct {
	file   *os.File
	buffer *bufio.Writer
	size   int64
}

func (f *spoolFile) write(record []byte) error {
	f.size += int64(len(record))
	_, err := f.buffer.Write(record)
	return scratchError(err)
}

func scratchError(err error) error {
	if err != nil {
		return fmt.Errorf("keeping the list of files on this machine's disk: %w", err)
	}
	return nil
}

// spooled is a tree entry, with the range that its block records occupy in the spool's temporary file.
type spooled struct {
	*tree.Entry
	from, to int64
}

func newSpool(dir string) (*spool, error) {
	entries, err := tree.TempFile(dir)
	if err != nil {
		return nil, scratchError(err)
	}
	blocks, err := tree.TempFile(dir)
	if err != nil {
		return nil, scratchError(errors.Join(err, entries.Close()))
	}
	return &spool{
		entries: &spoolFile{file: entries, buffer: bufio.NewWriterSize(entries, 64<<10)},
		blocks:  &spoolFile{file: blocks, buffer: bufio.NewWriterSize(blocks, 64<<10)},
	}, nil
}

func (s *spool) close() {
	_ = s.entries.file.Close()
	_ = s.blocks.file.Close()
}

func (s *spool) addBlock(b block) error {
	return s.blocks.write(b.append(s.blocks.buffer.AvailableBuffer()))
}

// addEntry appends a tree entry. The blocks that were added since the previous entry belong to it.
func (s *spool) addEntry(e *tree.Entry) error {
	record := tree.AppendEntry(s.entries.buffer.AvailableBuffer(), e)
	return s.entries.write(binary.BigEndian.AppendUint64(record, uint64(s.blocks.size)))
}

// finish must be called after the last write and before the first read.
func (s *spool) finish() error {
	return scratchError(errors.Join(s.entries.buffer.Flush(), s.blocks.buffer.Flush()))
}

// spoolCursor goes through the entries of a spool.
type spoolCursor struct {
	reader *bufio.Reader
	at     spooled // its Entry is nil before the first and after the last
}

func (s *spool) cursor() *spoolCursor {
	return &spoolCursor{reader: bufio.NewReaderSize(io.NewSectionReader(s.entries.file, 0, s.entries.size), 64<<10)}
}

// next moves on, and fails with io.EOF after the last entry.
func (c *spoolCursor) next() (err error) {
	c.at.Entry, err = tree.ReadEntry(c.reader)
	if err != nil {
		return err
	}
	var to [8]byte
	_, err = io.ReadFull(c.reader, to[:])
	c.at.from, c.at.to = c.at.to, int64(binary.BigEndian.Uint64(to[:]))
	return tree.Truncated(err)
}

// find returns the entry with a path, or the zero value. Paths must ascend from call to call.
func (c *spoolCursor) find(path string) (spooled, error) {
	for c.at.Entry == nil || tree.Compare(c.at.Path, path) < 0 {
		if err := c.next(); errors.Is(err, io.EOF) {
			return spooled{}, nil
		} else if err != nil {
			return spooled{}, err
		}
	}
	if c.at.Path != path {
		return spooled{}, nil
	}
	return c.at, nil
}

func (s *spool) all(yield func(spooled, error) bool) {
	for c := s.cursor(); ; {
		err := c.next()
		if errors.Is(err, io.EOF) || !yield(c.at, err) || err != nil {
			return
		}
	}
}

// listing iterates over the spool's entries. It can be used as a tree.Listing.
func (s *spool) listing(yield func(*tree.Entry, error) bool) {
	s.all(func(e spooled, err error) bool { return yield(e.Entry, err) })
}

// blockCursor goes through a range of a spool's blocks.
type blockCursor struct {
	file     *os.File
	from, to int64
	unread   []byte
}

func (s *spool) blockCursor(from, to int64) *blockCursor {
	return &blockCursor{file: s.blocks.file, from: from, to: to}
}

// seek returns the first block with at least the given index, or io.EOF. It does not move past that block.
func (c *blockCursor) seek(index uint64) (block, error) {
	for {
		if len(c.unread) == 0 {
			if c.from == c.to {
				return block{}, io.EOF
			}
			c.unread = make([]byte, min(c.to-c.from, 1024*blockRecordBytes))
			if _, err := c.file.ReadAt(c.unread, c.from); err != nil {
				return block{}, tree.Truncated(err)
			}
			c.from += int64(len(c.unread))
		}
		if b := parseBlock(c.unread); b.index >= index {
			return b, nil
		}
		c.unread = c.unread[blockRecordBytes:]
	}
}

func (s *spool) blocksIn(from, to int64) iter.Seq2[block, error] {
	return func(yield func(block, error) bool) {
		for c := s.blockCursor(from, to); ; c.unread = c.unread[blockRecordBytes:] {
			b, err := c.seek(0)
			if errors.Is(err, io.EOF) || !yield(b, err) || err != nil {
				return
			}
		}
	}
}
