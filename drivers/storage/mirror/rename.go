package mirror

import (
	"bufio"
	"context"
	"errors"
	"math"

	"github.com/steppe-project/steppe/drivers/storage/tree"
)

// Databases rename their old log files to reuse them, especially when they stop. To avoid sending those again, the receiver is
// told before each scan of the tree which files were renamed within their directory. A wrong guess only costs time, because the
// scan still compares every block.

// maxRenamedBytes limits the total size of the files that are handled as renames at a time, because their block checksums are held in memory.
const maxRenamedBytes = 2 << 30

// minRenamedBytes is the size below which a renamed file is simply sent again. Tests lower it.
var minRenamedBytes int64 = 1 << 20

// renamed is a file in the index whose path no longer exists, so it may have been renamed.
type renamed struct {
	entry *tree.Entry
	sums  []blockSum
	to    string
}

type blockSum struct {
	number int64
	sum    sum
}

// vanished returns, by inode, the large files that are in the index but no longer in the tree. It skips files with several hard links.
func (s *Sender) vanished(from *tree.Directory) (map[uint64]*renamed, error) {
	byPath := map[string]*renamed{}
	budget := int64(maxRenamedBytes)
	x := readIndex(s.index)
	for ; x.entry != nil; x.nextEntry() {
		e := x.entry
		delete(byPath, e.LinkTo)
		if !e.HasData() || e.Version.Inode == 0 || e.Size < minRenamedBytes || e.Size > budget || from.Has(e.Path) {
			continue
		}
		budget -= e.Size
		r := &renamed{entry: e}
		for ; x.number != noBlock; x.nextBlock() {
			r.sums = append(r.sums, blockSum{x.number, x.sum})
		}
		byPath[e.Path] = r
	}
	byInode := map[uint64]*renamed{}
	for _, r := range byPath {
		byInode[r.entry.Version.Inode] = r
	}
	return byInode, x.err
}

// findRenamed returns the renamed files, sorted by their new paths. None of the new paths is in the index.
func (s *Sender) findRenamed(ctx context.Context, from *tree.Directory) (found []*renamed, err error) {
	gone, err := s.vanished(from)
	if err != nil || len(gone) == 0 {
		return nil, err
	}
	x := readIndex(s.index)
	err = from.Walk(ctx, func(f *tree.Found) error {
		r := gone[f.Inode]
		if r == nil || r.to != "" || !f.HasData() || parent(f.Path) != parent(r.entry.Path) {
			return nil
		}
		for x.entry != nil && tree.Compare(x.entry.Path, f.Path) < 0 {
			x.nextEntry()
		}
		if x.entry == nil || x.entry.Path != f.Path {
			r.to = f.Path
			found = append(found, r)
		}
		return x.err
	})
	return found, err
}

// sendRenames tells the receiver which files to rename, if any. A normal scan of the tree (a round) must follow.
func (s *Sender) sendRenames(ctx context.Context, from *tree.Directory) error {
	found, err := s.findRenamed(ctx, from)
	if err != nil || len(found) == 0 {
		return err
	}
	next, to, err := s.draftIndex()
	if err != nil {
		return err
	}
	old := s.index
	defer old.Close()
	s.index = next
	if err := renameInIndex(to, readIndex(old), found); err != nil {
		return err
	}
	w := bufio.NewWriter(s.conn)
	for _, r := range found {
		_ = writeRecord(w, record{kind: kindRename, entry: &tree.Entry{Path: r.to, LinkTo: r.entry.Path}}) // Flush reports any error
	}
	return errors.Join(writeRecord(w, record{kind: kindEnd}), w.Flush())
}

// renameInIndex copies an index with the files at their new paths.
func renameInIndex(to *indexWriter, from *indexReader, found []*renamed) error {
	former, dirs := map[string]bool{}, map[string]bool{}
	for _, r := range found {
		former[r.entry.Path] = true
		dirs[parent(r.to)] = true
	}
	for from.entry != nil || len(found) > 0 {
		if len(found) > 0 && (from.entry == nil || tree.Compare(found[0].to, from.entry.Path) < 0) {
			e := *found[0].entry
			e.Path, e.Version = found[0].to, tree.Version{}
			_ = to.entry(&e) // close reports any error
			for _, b := range found[0].sums {
				to.block(b.number, b.sum)
			}
			found = found[1:]
			continue
		}
		if dirs[from.entry.Path] {
			from.entry.ModTime = math.MinInt64 // a rename changes the modification time, so the next round must set it
		}
		if !former[from.entry.Path] {
			_ = to.entry(from.entry)
			from.copyBlocks(to)
		}
		from.nextEntry()
	}
	return errors.Join(from.err, to.close())
}
