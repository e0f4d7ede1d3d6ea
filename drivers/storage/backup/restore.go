package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"

	"github.com/steppe-project/steppe/drivers/storage/tree"
)

// RestoreOptions are the settings of Extract.
type RestoreOptions struct {
	// Path limits it to one file or directory, which keeps its place below the directories that lead to it.
	Path     string
	Progress Progress
	// MarkDamage has it note damaged packs as Verify does. Otherwise it writes nothing to the repository.
	MarkDamage bool
}

// Restored describes the outcome of Extract. Files and Size count what was restored.
type Restored struct {
	Info
	// Warnings names what this user or this file system could not make as it was.
	Warnings []string
}

// Restore is Extract of a whole backup.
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
	x := &extractor{RestoreOptions: options, reader: newPackReader(r), total: h.Size, restored: Info{ID: h.ID, At: h.At}}
	x.Path = cmp.Or(x.Path, ".")
	if x.Path != "." {
		if err := x.survey(ctx, r, h); err != nil {
			return nil, err
		}
	}
	x.writer, err = tree.NewWriter(dir)
	if err != nil {
		return nil, err
	}
	defer x.writer.Abort()
	if len(x.renamed) > 0 {
		if err := x.addDirectories(ctx, r, h); err != nil {
			return nil, err
		}
	}
	damage, err := r.walk(ctx, h, x)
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
	reader *packReader
	writer *tree.Writer
	// renamed has a wanted name for each file whose first name is not wanted.
	renamed  map[string]string
	total    int64
	restored Info
	file     *os.File
	size     int64 // of file
}

func (x *extractor) wants(name string) bool { return name == x.Path || tree.Below(name, x.Path) }

// survey finds the size of what is wanted, and its hard links to what is not.
func (x *extractor) survey(ctx context.Context, r *Repository, h *head) error {
	x.total, x.renamed = 0, map[string]string{}
	found := false
	for next, err := range r.records(ctx, h) {
		if errors.Is(err, ErrDamaged) {
			found = true // it may have been there, and the extraction will say what is lost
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

// addDirectories makes the directories ahead of their turn, for the files that are renamed into them.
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

func (x *extractor) enter(listed *tree.Entry) (string, error) {
	if err := x.closeFile(); err != nil {
		return "", err
	}
	e := *listed
	switch {
	case x.renamed[e.Path] != "":
		e.Path = x.renamed[e.Path]
	case e.LinkTo != "" && x.renamed[e.LinkTo] == e.Path:
		return "", nil
	case x.renamed[e.LinkTo] != "":
		e.LinkTo = x.renamed[e.LinkTo]
	case !x.wants(e.Path) && !tree.Below(x.Path, e.Path):
		return "", nil
	}
	return e.Path, x.add(&e)
}

// add makes an entry, and its directory if that was in a lost part of the manifest.
func (x *extractor) add(e *tree.Entry) (err error) {
	x.file, err = x.writer.Add(e)
	if errors.Is(err, fs.ErrNotExist) {
		x.addParents(e.Path)
		x.file, err = x.writer.Add(e)
	}
	if err == nil {
		x.size = e.Size
		x.restored.count(e)
	}
	return err
}

func (x *extractor) addParents(name string) {
	if dir := path.Dir(name); dir != "." {
		x.addParents(dir)
		// One that exists keeps its metadata, and a failure shows when the entry is added.
		_, _ = x.writer.Add(&tree.Entry{Path: dir, Mode: tree.TypeDir | 0o700, UID: uint32(os.Getuid()), GID: uint32(os.Getgid())})
	}
}

func (x *extractor) visit(ctx context.Context, b block) error {
	data, err := x.reader.content(ctx, b)
	if err != nil {
		return err
	}
	offset := int64(b.index) * blockBytes
	if x.file == nil || b.index > uint64(x.size/blockBytes) || int64(len(data)) != min(blockBytes, x.size-offset) {
		return blockError{ErrDamaged}
	}
	if x.Progress != nil {
		x.Progress(x.restored.Size-x.size+offset+int64(len(data)), x.total)
	}
	return tree.WriteSparse(x.file, data, offset)
}

func (x *extractor) closeFile() error {
	f := x.file
	if f == nil {
		return nil
	}
	x.file = nil
	return f.Close()
}
