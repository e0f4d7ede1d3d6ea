package volume

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/steppe-project/steppe/drivers/storage/btrfs"
	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/model"
)

// The entries of a volume's home directory, Copier.Dir/ID. Only dataName, or a disk image, holds the volume's live data.
const (
	dataName  = "data"
	epochName = "epoch"
	copyName  = "copy"      // the copy received from other nodes
	sentName  = "sent"      // indexes of the files that this node has sent
	draftName = "draft"     // new data that a restore or an import is writing
	asideName = "set-aside" // subdirectory that keeps a volume's old data after it has been replaced
	// elsewhereName is a symlink to the home directory of a volume whose path the operator chose. That directory is next to the
	// chosen path, because data can only be swapped within one file system.
	elsewhereName = "elsewhere"
	homeSuffix    = ".steppe"
	fillingName   = "filling"  // holds the path of a mount point that is getting new data
	filledName    = "filled"   // records which restore has filled the mount point
	fetchingName  = "fetching" // records which backup the partial draft comes from
	sourceName    = "source"   // see the type source
)

func isID(id string) bool { return id != "" && !strings.ContainsAny(id, "/.") }

// holder is a directory with one version of a volume: the live data, a received copy, or a restore's draft. The files are in a
// subdirectory, or in a disk image if sizeMB is set.
type holder struct {
	dir    string
	sizeMB int
}

func (h holder) image() btrfs.Image { return btrfs.Image(h.dir) }

func (h holder) below(name string) holder { return holder{filepath.Join(h.dir, name), h.sizeMB} }

// data returns the directory that contains the volume's files.
func (h holder) data() string {
	if h.sizeMB > 0 {
		return h.image().Data()
	}
	return filepath.Join(h.dir, dataName)
}

// content returns the directory or disk image to rename in order to move this version to another holder.
func (h holder) content() string {
	if h.sizeMB > 0 {
		return filepath.Join(h.dir, btrfs.FileName)
	}
	return h.data()
}

// open makes the files accessible by mounting the holder's disk image, if it has one.
func (h holder) open(ctx context.Context) error {
	if h.sizeMB == 0 || !h.image().Exists() {
		return nil
	}
	if err := h.image().Mount(); err != nil {
		return err
	}
	return unlessOnlyGrowth(h.image().Grow(ctx, h.sizeMB))
}

// make is like open, but creates an empty disk image if it is missing.
func (h holder) make(ctx context.Context) error {
	if err := durable.MkdirAll(h.dir, 0o700); err != nil {
		return err
	}
	if h.sizeMB > 0 {
		if err := h.image().Create(ctx, h.sizeMB, func(string) error { return nil }); err != nil {
			return err
		}
	}
	return h.open(ctx)
}

// remove deletes the directory and all its contents, unless something other than the volume's disk image is mounted there.
func (h holder) remove() error { return h.image().Remove() }

// home returns the home directory of a volume that Steppe has created.
func (c *Copier) home(v *model.HostVolume) holder {
	return holder{filepath.Join(c.Dir, v.ID), v.SizeMB}
}

// makeHome creates a volume's home directory in the same way as the storage plugin.
func (c *Copier) makeHome(v *model.HostVolume) (holder, error) {
	home := c.home(v)
	if err := durable.MkdirAll(c.Dir, 0o711); err != nil {
		return home, err
	}
	return home, durable.MkdirAll(home.dir, 0o700)
}

// pathOf returns the path of a volume's data on this node. The path need not exist yet.
func (c *Copier) pathOf(v *model.HostVolume) (string, error) {
	switch {
	case v.Managed():
		path := c.home(v).data()
		if v.HostPath != path && !durable.Exists(path) && durable.Exists(v.HostPath) {
			return "", model.Errorf(model.CodeConflict, "%s is not in the present host_volumes_dir", v.HostPath)
		}
		return path, nil
	case v.Static && c.Static[v.Name] == nil:
		return "", model.Errorf(model.CodeNotFound, "the agent's configuration has no such host_volume")
	case v.Static:
		return filepath.Clean(c.Static[v.Name].Path), nil
	case !filepath.IsAbs(v.HostPath):
		return "", model.Errorf(model.CodeInvalid, "%q is not an absolute path", v.HostPath)
	}
	return filepath.Clean(v.HostPath), nil
}

// find returns the path of a volume's data, with symlinks resolved. It mounts the disk image if necessary, and creates a volume
// that is made on first use.
func (c *Copier) find(ctx context.Context, v *model.HostVolume) (string, error) {
	path, err := c.pathOf(v)
	if err != nil {
		return "", err
	}
	if err := settle(c.home(v).dir); err != nil {
		return "", err
	}
	if v.Managed() {
		if err := c.Attacher.makeIfNew(ctx, &model.VolumeClaim{ID: v.ID, HostPath: path, SizeMB: v.SizeMB, Make: v.OnFirstUse}); err != nil {
			return "", err
		}
		if err := c.home(v).open(ctx); err != nil {
			return "", err
		}
	}
	real, err := filepath.EvalSymlinks(path)
	if errors.Is(err, fs.ErrNotExist) {
		return "", model.Errorf(model.CodeNotFound, "%s does not exist: mount its disk, or restore the volume", path)
	}
	return real, err
}

// withoutLinks resolves the links in a path, if it exists.
func withoutLinks(path string) string {
	if real, err := filepath.EvalSymlinks(path); err == nil {
		return real
	}
	return path
}

// epoch is the generation of a node's volume data: how often a copy has become the volume, and the point in time of the copy
// that this generation started from.
type epoch struct {
	number uint64
	at     int64
}

// readEpoch returns the epoch of the data in a volume's home directory. It is zero for data that has never moved.
func readEpoch(home holder) (e epoch, err error) {
	path := filepath.Join(home.dir, epochName)
	text, err := durable.ReadFile(path)
	if err != nil || text == nil {
		return e, err
	}
	if _, err := fmt.Sscan(string(text), &e.number, &e.at); err != nil {
		return e, fmt.Errorf("%s is damaged: %w", path, err)
	}
	return e, nil
}

func writeEpoch(home holder, e epoch) error {
	return durable.WriteFile(filepath.Join(home.dir, epochName), fmt.Appendln(nil, e.number, e.at), 0o600)
}

// The reasons for setting data aside, which decide how long it is kept. Data that a move leaves behind also exists on the new
// node, whereas other data may be the only copy.
const (
	asideMoved    = "moved"
	asideReplaced = "replaced"
	asideSwapped  = "swapped-" // a tag follows
	keepMoved     = 24 * time.Hour
	keepReplaced  = 30 * 24 * time.Hour
	asideTime     = "20060102T150405.000Z"
)

// newAside returns an unused path at which to keep a volume's old data when it is replaced.
func newAside(home holder, why string) (string, error) {
	dir := filepath.Join(home.dir, asideName)
	if err := durable.MkdirAll(dir, 0o700); err != nil {
		return "", err
	}
	suffix := "-" + why
	if home.sizeMB > 0 {
		suffix += ".btrfs"
	}
	for now := time.Now().UTC(); ; now = now.Add(time.Millisecond) {
		if path := filepath.Join(dir, now.Format(asideTime)+suffix); !durable.Exists(path) {
			return path, nil
		}
	}
}

// setAside moves a volume's data into the set-aside directory. It returns the new path, or "" if there was no data.
func setAside(home holder, why string) (string, error) {
	if !durable.Exists(home.content()) {
		return "", nil
	}
	aside, err := newAside(home, why)
	if err != nil {
		return "", err
	}
	return aside, home.image().Unmounted(func() error { return rename(home.content(), aside) })
}

// rename renames a file or directory, and syncs the change to disk.
func rename(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return errors.Join(durable.SyncDir(filepath.Dir(to)), durable.SyncDir(filepath.Dir(from)))
}
