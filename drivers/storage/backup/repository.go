package backup

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/drivers/storage/tree"
)

const (
	// blockBytes is the size of the pieces into which files are cut.
	blockBytes = 1 << 20
	// packBytes is the size at which a pack, a stored object that bundles many blocks, is complete.
	packBytes = 16 << 20

	headsPrefix   = "backups/"
	packsPrefix   = "packs/"
	damagedPrefix = "damaged/"
)

// Repository holds the backups of one directory tree. Only one Save or Prune may run on it at a time, across all processes.
type Repository struct {
	store Store
	key   Key
}

// NewRepository returns the repository in a store. An empty store is an empty repository.
func NewRepository(s Store, k Key) *Repository { return &Repository{store: s, key: k} }

// Info describes a backup.
type Info struct {
	ID string
	// At is the point in time that the backup captures, in unix nanoseconds.
	At int64
	// Files counts all entries except directories, and Size is the total size of the files. Stored is the number of bytes that
	// this backup added to the store.
	Files, Size, Stored int64
}

// Progress is called with the number of file bytes processed and the total, which is 0 if unknown. It may be nil.
type Progress func(done, size int64)

// head is a backup's top-level object. The backup exists once its head is stored.
type head struct {
	Info
	// Manifest lists the parts of the manifest in order. Each is a pack with one block.
	Manifest []manifestPart
	// Packs holds the size of every pack file that the backup needs, including those that hold its manifest.
	Packs map[string]int64
}

type manifestPart struct{ Pack, Block string }

func (r *Repository) head(ctx context.Context, id string) (*head, error) {
	if _, ok := TimeOf(id); !ok {
		return nil, fmt.Errorf("%.80q is not the id of a backup", id)
	}
	h := new(head)
	err := newSealer(r.key).getJSON(ctx, r.store, headsPrefix+id, h)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("the backup is %w or was deleted: the object %s is missing", ErrDamaged, headsPrefix+id)
	}
	return h, err
}

// Content returns a digest of a backup's files and their metadata, however they are stored. It reads only the manifest.
func (r *Repository) Content(ctx context.Context, id string) (string, error) {
	h, err := r.head(ctx, id)
	if err != nil {
		return "", err
	}
	sum := sha256.New()
	for next, err := range r.records(ctx, h) {
		switch {
		case err != nil:
			return "", err
		case next.entry != nil:
			next.entry.Version = tree.Version{}
			sum.Write(tree.AppendEntry([]byte{entryTag}, next.entry))
		default:
			sum.Write((&block{index: next.block.index, id: next.block.id}).append([]byte{blockTag}))
		}
	}
	return fmt.Sprintf("%x", sum.Sum(nil)), nil
}

// HasAny reports whether a backup has at least one of some paths.
func (r *Repository) HasAny(ctx context.Context, id string, paths ...string) (bool, error) {
	h, err := r.head(ctx, id)
	if err != nil {
		return false, err
	}
	for next, err := range r.records(ctx, h) {
		if err != nil {
			return false, err
		}
		if next.entry != nil && slices.Contains(paths, next.entry.Path) {
			return true, nil
		}
	}
	return false, nil
}

// List returns the backups, oldest first. If the top-level objects of some backups are damaged, it returns the other backups
// together with an error that matches ErrDamaged.
func (r *Repository) List(ctx context.Context) ([]*Info, error) {
	return getAll[Info](ctx, r.store, newSealer(r.key), headsPrefix)
}

// Prune deletes all backups except the given ones, and every pack file that the kept backups do not need. It deletes nothing if
// it cannot read one of the kept backups. If it is interrupted, all remaining backups are intact, and the next Prune finishes
// the work.
//
// It never rewrites a pack. Save stops using packs that hold mostly obsolete blocks, and they are deleted with the last backup
// that needs them.
func (r *Repository) Prune(ctx context.Context, keep []string) (freed int64, err error) {
	return r.PruneSparing(ctx, keep, func(time.Time) bool { return false })
}

// PruneSparing is Prune for a repository whose last Save failed. It keeps the packs that the next Save can resume from, if
// spare returns true for the time they were stored.
func (r *Repository) PruneSparing(ctx context.Context, keep []string, spare func(stored time.Time) bool) (freed int64, err error) {
	needed := map[string]bool{}
	for _, id := range keep {
		h, err := r.head(ctx, id)
		if err != nil {
			return 0, fmt.Errorf("nothing was pruned, because a backup that is to stay cannot be read: %w", err)
		}
		needed[headsPrefix+id] = true
		for pack := range h.Packs {
			needed[packsPrefix+pack] = true
			needed[damagedPrefix+pack] = true
		}
	}
	objects, err := r.store.List(ctx, "")
	if err != nil {
		return 0, err
	}
	for _, o := range objects {
		if pack, at, ok := parseNote(o.Name); ok && spare(at) {
			needed[o.Name] = true
			needed[packsPrefix+pack] = true
			needed[damagedPrefix+pack] = true
		}
	}
	// Delete heads before the packs they refer to, and packs before their damage marks.
	stage := func(o Object) int {
		return slices.IndexFunc([]string{headsPrefix, packsPrefix, damagedPrefix, ""}, func(prefix string) bool {
			return strings.HasPrefix(o.Name, prefix)
		})
	}
	slices.SortStableFunc(objects, func(a, b Object) int { return cmp.Compare(stage(a), stage(b)) })
	for _, o := range objects {
		if needed[o.Name] || checkName(o.Name) != nil { // an object with an invalid name was not written by this package
			continue
		}
		if err := r.store.Delete(ctx, o.Name); err != nil {
			return freed, err
		}
		freed += o.Size
	}
	return freed, nil
}
