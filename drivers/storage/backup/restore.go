package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"sync"

	"github.com/steppe-project/steppe/drivers/storage/tree"
)

// RestoreOptions are the settings of Extract.
type RestoreOptions struct {
	// Path limits the restore to one file or directory, which is restored at its full path, with its parent directories.
	Path     string
	Progress Progress
	// MarkDamage makes Extract mark damaged packs, as Verify does. Otherwise Extract writes nothing to the repository.
	MarkDamage bool
	// Resume continues an interrupted Extract of the same backup into the same directory. Blocks that are already there, as
	// verified by their checksums, are not fetched again.
	Resume bool
	// Room is called before size bytes are written, and can prevent the write by returning an error. It may be nil.
	Room func(size int64) error
}

// Restored describes the outcome of Extract. Files and Size count what was restored.
type Restored struct {
	Info
	// Warnings lists what could not be restored exactly, for lack of permission or of file system support.
	Warnings []string
}

// Restore extracts a whole backup into a directory; see Extract.
func (r *Repository) Restore(ctx context.Context, id, dir string, progress Progress) error {
	_, err := r.Extract(ctx, id, dir, RestoreOptions{Progress: progress})
	return err
}

// Extract writes a backup into dir, which must be empty or missing. If it meets damage, it restores all the rest, with
// zeros in the place of lost blocks, and returns both its outcome and a *Damage.
func (r *Repository) Extract(ctx context.Context, id, dir string, options RestoreOptions) (*Restored, error) {
	h, err := r.head(ctx, id)
	if err != nil {
		return nil, err
	}
	x := &extractor{RestoreOptions: options, total: h.Size, restored: Info{ID: h.ID, At: h.At}, unlinked: map[string]error{}}
	x.fetcher, x.sealer = newFetcher(r, x.write), newSealer(r.key)
	x.Path = cmp.Or(x.Path, ".")
	if x.Path != "." {
		if err := x.survey(ctx, r, h); err != nil {
			return nil, err
		}
	}
	begin := tree.NewWriter
	if x.Resume {
		begin = tree.ResumeWriter
	}
	x.writer, err = begin(dir)
	if err != nil {
		return nil, err
	}
	defer x.writer.Abort()
	if len(x.renamed) > 0 {
		if err := x.addDirectories(ctx, r, h); err != nil {
			return nil, err
		}
	}
	damage, err := x.fetcher.run(ctx, h, visitor{x.enter, x.visit}, x.name)
	if err := errors.Join(err, x.closeFile()); err != nil {
		return nil, err
	}
	if err := x.writer.Close(); err != nil {
		return nil, err
	}
	restored := &Restored{Info: x.restored, Warnings: x.writer.Warnings()}
	switch {
	case damage == nil:
		return restored, nil
	case x.MarkDamage:
		return restored, errors.Join(damage, r.mark(ctx, damage))
	}
	return restored, damage
}

type extractor struct {
	RestoreOptions
	fetcher *fetcher
	sealer  *sealer
	writer  *tree.Writer
	// renamed maps a hard-linked file's first path, if that is not being restored, to another of its paths that is.
	renamed  map[string]string
	total    int64
	restored Info
	// unlinked holds the hard links that cannot be created, because their target was listed in an unreadable part of the manifest.
	unlinked map[string]error
	// current is the entry being restored. file is its open file, if it has data.
	current *tree.Entry
	file    *os.File
	buffer  []byte

	mu   sync.Mutex // guards done, and the calls to Room and Progress
	done int64
}

func (x *extractor) wants(name string) bool { return name == x.Path || tree.Below(name, x.Path) }

// survey computes the total size of the selected files, and finds their hard links to files that are not selected.
func (x *extractor) survey(ctx context.Context, r *Repository, h *head) error {
	x.total, x.renamed = 0, map[string]string{}
	found := false
	for next, err := range r.records(ctx, h) {
		if errors.Is(err, ErrDamaged) {
			found = true // the path may be in the damaged part; extraction reports the loss
			continue
		}
		if err != nil {
			return err
		}
		e := next.entry
		if e == nil || !x.wants(e.Path) {
			continue
		}
		found = true
		if e.LinkTo != "" && !x.wants(e.LinkTo) && x.renamed[e.LinkTo] == "" {
			x.renamed[e.LinkTo] = e.Path
		}
		x.total += e.Size
	}
	if !found {
		return fmt.Errorf("the backup has no %q; paths begin at the top of the volume", x.Path)
	}
	return nil
}

// addDirectories creates directories early, because renamed files may need them before the manifest lists them.
func (x *extractor) addDirectories(ctx context.Context, r *Repository, h *head) error {
	for next, err := range r.records(ctx, h) {
		if e := next.entry; e != nil && e.IsDir() && (x.wants(e.Path) || tree.Below(x.Path, e.Path)) {
			err = x.add(e)
		}
		if err != nil && !errors.Is(err, ErrDamaged) {
			return err
		}
	}
	return nil
}

// place returns the entry as it should be created on disk, or nil if it is not being restored.
func (x *extractor) place(listed *tree.Entry) *tree.Entry {
	e := *listed
	switch {
	case x.renamed[e.Path] != "":
		e.Path = x.renamed[e.Path]
	case e.LinkTo != "" && x.renamed[e.LinkTo] == e.Path:
		return nil
	case x.renamed[e.LinkTo] != "":
		e.LinkTo = x.renamed[e.LinkTo]
	case !x.wants(e.Path) && !tree.Below(x.Path, e.Path):
		return nil
	}
	return &e
}

func (x *extractor) enter(listed *tree.Entry) (string, error) {
	e := x.place(listed)
	if err := x.closeFile(); err != nil || e == nil {
		return "", err
	}
	if err := x.advance(0, tree.EntryBytes); err != nil {
		return "", err
	}
	err := x.add(e)
	if err != nil {
		x.unlinked[e.Path] = err
	}
	return e.Path, err
}

// name returns the path that an entry was restored to, or "" if it was skipped. The result is the same as that of enter.
func (x *extractor) name(listed *tree.Entry) (string, error) {
	if e := x.place(listed); e != nil {
		return e.Path, x.unlinked[e.Path]
	}
	return "", nil
}

// add creates the file or directory for an entry. It also creates the parent directory, if that was listed in an unreadable
// part of the manifest.
func (x *extractor) add(e *tree.Entry) (err error) {
	x.file, err = x.writer.Add(e)
	if errors.Is(err, fs.ErrNotExist) {
		x.addParents(e.Path)
		x.file, err = x.writer.Add(e)
	}
	x.current = e
	if err == nil {
		x.restored.count(e)
	}
	return err
}

func (x *extractor) addParents(name string) {
	if dir := path.Dir(name); dir != "." {
		x.addParents(dir)
		// An existing directory keeps its metadata. Errors can be ignored here, because adding the entry itself then fails.
		_, _ = x.writer.Add(&tree.Entry{Path: dir, Mode: tree.TypeDir | 0o700, UID: uint32(os.Getuid()), GID: uint32(os.Getgid())})
	}
}

// extent returns the byte range that the block covers in its file. The range is empty if the block lies outside the file.
func (w wanted) extent() (offset, length int64) {
	if w.index > uint64(w.size/blockBytes) {
		return 0, 0
	}
	offset = int64(w.index) * blockBytes
	return offset, min(blockBytes, w.size-offset)
}

func (x *extractor) visit(ctx context.Context, b block) error {
	w := wanted{block: b, path: x.current.Path}
	if x.file != nil {
		w.size = x.current.Size
	}
	if offset, length := w.extent(); x.Resume && length > 0 {
		found, err := x.holds(b.id, offset, length)
		if err := cmp.Or(err, context.Cause(ctx)); err != nil {
			return err
		}
		if found {
			return x.advance(length, 0)
		}
	}
	return x.fetcher.add(ctx, w)
}

// holds reports whether a range of the current file already contains the block with the given id. If not, it zeroes the range.
func (x *extractor) holds(id blockID, offset, length int64) (bool, error) {
	if start, _ := tree.NextData(x.file, offset, offset+length); start == offset+length {
		return false, nil
	}
	x.buffer = slices.Grow(x.buffer[:0], int(length))[:length]
	if _, err := x.file.ReadAt(x.buffer, offset); err != nil || tree.AllZero(x.buffer) {
		return false, err
	}
	if x.sealer.idOf(x.buffer) == id {
		return true, nil
	}
	clear(x.buffer)
	_, err := x.file.WriteAt(x.buffer, offset)
	return false, err
}

// write is the fetcher's callback. It writes a fetched block to its file.
func (x *extractor) write(w wanted, data []byte) error {
	offset, length := w.extent()
	if length == 0 || int64(len(data)) != length {
		return ErrDamaged
	}
	if err := x.advance(length, length); err != nil {
		return err
	}
	return x.writer.WriteAt(w.path, data, offset)
}

// advance adds bytes to the progress count, and checks that there is disk space.
func (x *extractor) advance(done, room int64) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.done += done
	if x.Progress != nil {
		x.Progress(x.done, x.total)
	}
	if x.Room == nil {
		return nil
	}
	return x.Room(room)
}

func (x *extractor) closeFile() error {
	f := x.file
	if f == nil {
		return nil
	}
	x.file = nil
	return f.Close()
}
