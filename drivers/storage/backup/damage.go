package backup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/drivers/storage/tree"
	"github.com/steppe-project/steppe/internal/seq"
)

// Limits on the names that a Damage stores, and on those that its error message lists.
const (
	maxDamagedFiles = 10_000
	namesInMessage  = 5
)

// Damage is the error for a backup of which a part cannot be read. It matches ErrDamaged.
type Damage struct {
	// Objects maps the repository name of each damaged object to whether it is missing entirely.
	Objects map[string]bool
	// Files lists the first few damaged files, in tree order. FileCount is the total number of damaged files.
	Files     []string
	FileCount int
	// Gaps holds, for each lost section of the file list, the last path before it. Files in those sections cannot be restored.
	Gaps []string
}

// Unwrap returns ErrDamaged.
func (d *Damage) Unwrap() error { return ErrDamaged }

// Error lists the first few damaged objects and files.
func (d *Damage) Error() string {
	var objects, files []string
	for _, name := range seq.SortedKeys(d.Objects) {
		if d.Objects[name] {
			name += " (missing)"
		}
		objects = append(objects, name)
	}
	text := "the backup is damaged in " + some(objects, len(objects))
	for _, path := range d.Files[:min(len(d.Files), namesInMessage)] {
		files = append(files, strconv.Quote(path))
	}
	if len(files) > 0 {
		text += "; this affects " + some(files, d.FileCount)
	}
	if len(d.Gaps) > 0 {
		text += fmt.Sprintf("; a part of its list of files is lost, beginning after %q", d.Gaps[0])
	}
	return text
}

func some(names []string, count int) string {
	names = names[:min(len(names), namesInMessage)]
	text := strings.Join(names, ", ")
	if count > len(names) {
		text += fmt.Sprintf(" and %d more", count-len(names))
	}
	return text
}

func (d *Damage) addPack(pack string, cause error) {
	seq.Put(&d.Objects, packsPrefix+pack, errors.Is(cause, fs.ErrNotExist))
}

func (d *Damage) addFile(path string) {
	d.FileCount++
	if len(d.Files) < maxDamagedFiles {
		d.Files = append(d.Files, path)
	}
}

func (d *Damage) affects(path string) bool {
	_, found := slices.BinarySearchFunc(d.Files, path, tree.Compare)
	return found
}

// mark records in the store which pack files are damaged, so that no new backup reuses their data.
func (r *Repository) mark(ctx context.Context, d *Damage) error {
	unmarked, err := packSizes(ctx, r.store)
	for name := range d.Objects {
		pack := strings.TrimPrefix(name, packsPrefix)
		if _, ok := unmarked[pack]; ok && err == nil {
			err = r.store.Put(ctx, damagedPrefix+pack, []byte("damaged\n"))
		}
	}
	if err != nil {
		return fmt.Errorf("the damage could not be noted, so new backups may have it too: %w", err)
	}
	return nil
}

// visitor receives the content of a backup.
type visitor struct {
	// enter is called at the start of each file or directory. It returns the path under which to report damage, or "" to skip
	// the entry's data blocks.
	enter func(e *tree.Entry) (string, error)
	visit func(ctx context.Context, b block) error
}

// walk visits the content of a backup. It continues past damage, and returns all damage found, or nil.
func (r *Repository) walk(ctx context.Context, h *head, v visitor) (*Damage, error) {
	var damage Damage
	var current string // the file that the next blocks belong to; "" if it is skipped
	var affected bool  // the current file is already listed as damaged
	var missing int64  // bytes of the current file that lie beyond the last block seen
	last := &tree.Entry{Path: "."}
	for next, err := range r.records(ctx, h) {
		var lost *lostPart
		switch {
		case errors.As(err, &lost):
			damage.addPack(lost.pack, lost.cause)
			damage.Gaps = append(slices.DeleteFunc(damage.Gaps, func(path string) bool { return path == last.Path }), last.Path)
			if current != "" && missing > 0 && !affected {
				damage.addFile(current)
			}
			current, err = "", nil
		case err != nil:
		case next.entry != nil:
			last, missing = next.entry, 0
			if last.HasData() {
				missing = last.Size
			}
			current, err = v.enter(last)
			affected = current != "" && last.LinkTo != "" && (isDamage(err) || damage.affects(last.LinkTo))
			if affected {
				damage.addFile(current)
				err = nil
			}
		case current != "":
			missing = last.Size - int64(next.block.index+1)*blockBytes
			err = v.visit(ctx, next.block)
			if errors.As(err, new(blockError)) {
				damage.addPack(next.block.pack.String(), err)
				if !affected {
					damage.addFile(current)
				}
				affected, err = true, nil
			}
		}
		if err != nil {
			return nil, err
		}
	}
	if len(damage.Objects) == 0 && damage.FileCount == 0 {
		return nil, nil
	}
	return &damage, nil
}

// blockError is the error with which a visitor reports a damaged block, as opposed to a failure of its own.
type blockError struct{ error }

func (e blockError) Unwrap() error { return e.error }

// Verify checks that a backup can be restored. It reads the manifest, and checks that each pack file exists and has the right
// size. With readData it also reads and authenticates every block. It returns a *Damage, or another error that matches
// ErrDamaged if the backup's top-level object is lost. Damaged packs are marked, so that the next backup stores their data
// again.
func (r *Repository) Verify(ctx context.Context, id string, readData bool) error {
	h, err := r.head(ctx, id)
	if err != nil {
		return err
	}
	var trusted map[string]int64
	if !readData {
		trusted, err = packSizes(ctx, r.store)
		if err != nil {
			return err
		}
	}
	f := newFetcher(r, func(wanted, []byte) error { return nil })
	name := func(e *tree.Entry) (string, error) { return e.Path, nil }
	// Read the blocks of any suspect pack file, because only that shows which files are affected.
	visit := func(ctx context.Context, b block) error {
		pack := b.pack.String()
		if size, ok := trusted[pack]; ok && size == h.Packs[pack] {
			return nil
		}
		return f.add(ctx, wanted{block: b})
	}
	damage, err := f.run(ctx, h, visitor{name, visit}, name)
	if damage != nil {
		return errors.Join(damage, r.mark(ctx, damage))
	}
	return err
}
