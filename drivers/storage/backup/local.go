package backup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/steppe-project/steppe/internal/durable"
)

// localName is the directory of a volume's local copies, in the volume's home.
const localName = "local-copies"

// Local has the repositories that a node keeps beside its volumes, each in the home directory of its volume, so that it is erased
// with that. Their key is no secret, because the data itself lies next to them. Only the permissions keep others out.
type Local struct {
	// Dir has the homes of the volumes.
	Dir string
	// Limit is the number of bytes that all repositories may have together.
	Limit int64
	// Room fails if the disk cannot take more bytes. It may be nil.
	Room func(size int64) error
}

func (l Local) dirOf(volumeID string) string { return filepath.Join(l.Dir, volumeID, localName) }

// Open returns the repository of a volume, and makes it if there is none. A write that lacks room fails with syscall.ENOSPC.
func (l Local) Open(ctx context.Context, volumeID string) (*Repository, error) {
	dir := l.dirOf(volumeID)
	if !durable.Exists(filepath.Join(dir, markerName)) {
		if err := Dir(dir).Put(ctx, markerName, fmt.Appendf(nil, `{"Format":%d}`, Format)); err != nil {
			return nil, err
		}
	}
	return NewRepository(localStore{Sub(Dir(dir), VolumeRepository(volumeID)), l}, Key{}), nil
}

// Prune deletes a volume's copies except those to keep, and returns which of these exist. With resume, it spares what a failed
// Save has stored.
func (l Local) Prune(ctx context.Context, volumeID string, keep []string, resume bool) (kept []string, err error) {
	if !durable.Exists(l.dirOf(volumeID)) || len(keep) == 0 && !resume {
		return nil, l.Remove(volumeID)
	}
	repository, err := l.Open(ctx, volumeID)
	if err != nil {
		return nil, err
	}
	whole, err := repository.List(ctx)
	if err != nil && !errors.Is(err, ErrDamaged) {
		return nil, err
	}
	for _, info := range whole {
		if slices.Contains(keep, info.ID) {
			kept = append(kept, info.ID)
		}
	}
	_, err = repository.PruneSparing(ctx, kept, func(time.Time) bool { return resume })
	return kept, err
}

// Remove deletes all copies of a volume.
func (l Local) Remove(volumeID string) error { return os.RemoveAll(l.dirOf(volumeID)) }

// used adds up the objects of all repositories.
func (l Local) used(ctx context.Context) (bytes int64, err error) {
	homes, err := os.ReadDir(l.Dir)
	if err != nil {
		return 0, err
	}
	for _, home := range homes {
		if dir := l.dirOf(home.Name()); durable.Exists(dir) {
			objects, err := Dir(dir).List(ctx, "")
			if err != nil {
				return 0, err
			}
			for _, o := range objects {
				bytes += o.Size
			}
		}
	}
	return bytes, nil
}

// localStore keeps a repository within the limits of a Local.
type localStore struct {
	Store
	of Local
}

// Put implements Store.
func (s localStore) Put(ctx context.Context, name string, data []byte) error {
	size := int64(len(data))
	used, err := s.of.used(ctx)
	switch {
	case err != nil:
		return err
	case used+size > s.of.Limit:
		return overLimit(s.of.Limit)
	case s.of.Room != nil:
		if err := s.of.Room(size); err != nil {
			return err
		}
	}
	return s.Store.Put(ctx, name, data)
}

// overLimit is an error that counts as ENOSPC.
type overLimit int64

func (e overLimit) Error() string {
	return "all local copies together may take " + humanize.IBytes(uint64(e))
}

func (overLimit) Unwrap() error { return syscall.ENOSPC }
