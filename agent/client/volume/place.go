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

// The names in a volume's home, which is Copier.Dir/ID. Only dataName, or an image, is the volume's data.
const (
	dataName  = "data"
	epochName = "epoch"
	copyName  = "copy"      // what other nodes have sent
	sentName  = "sent"      // the indexes of what this node has sent
	draftName = "draft"     // of a restore or an import
	asideName = "set-aside" // data that has been replaced
	// elsewhereName is a link to the home of a volume whose path the operator chose. That is next to the path, since
	// data can only be swapped within a file system.
	elsewhereName = "elsewhere"
	homeSuffix    = ".steppe"
	fillingName   = "filling"  // has the path of a mount point while that gets new data
	filledName    = "filled"   // says which restore has filled it
	fetchingName  = "fetching" // says which backup the draft has a part of
	sourceName    = "source"   // see the type source
)

func isID(id string) bool { return id != "" && !strings.ContainsAny(id, "/.") }

// holder is a directory with one version of a volume: a home, a copy or a draft. It has the files in a directory, or
// in an image if sizeMB is set.
type holder struct {
	dir    string
	sizeMB int
}

func (h holder) image() btrfs.Image { return btrfs.Image(h.dir) }

func (h holder) below(name string) holder { return holder{filepath.Join(h.dir, name), h.sizeMB} }

// data returns the directory of the files.
func (h holder) data() string {
	if h.sizeMB > 0 {
		return h.image().Data()
	}
	return filepath.Join(h.dir, dataName)
}

// content returns what is renamed to give the version to another holder.
func (h holder) content() string {
	if h.sizeMB > 0 {
		return filepath.Join(h.dir, btrfs.FileName)
	}
	return h.data()
}

// open makes the files reachable, if there are any.
func (h holder) open(ctx context.Context) error {
	if h.sizeMB == 0 || !h.image().Exists() {
		return nil
	}
	if err := h.image().Mount(); err != nil {
		return err
	}
	return h.image().Grow(ctx, h.sizeMB)
}

// make is open, and makes an empty image if one is missing.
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

// remove removes the holder with all that is in it, unless something other than its image is mounted there.
func (h holder) remove() error { return h.image().Remove() }

// home returns the home of a volume that Steppe has made.
func (c *Copier) home(v *model.HostVolume) holder {
	return holder{filepath.Join(c.Dir, v.ID), v.SizeMB}
}

// makeHome makes a volume's home as the storage plugin does.
func (c *Copier) makeHome(v *model.HostVolume) (holder, error) {
	home := c.home(v)
	if err := durable.MkdirAll(c.Dir, 0o711); err != nil {
		return home, err
	}
	return home, durable.MkdirAll(home.dir, 0o700)
}

// pathOf returns where this node has, or is to have, the data of a volume.
func (c *Copier) pathOf(v *model.HostVolume) (string, error) {
	switch {
	case v.Managed():
		path := c.home(v).data()
		if v.HostPath != path && !exists(path) && exists(v.HostPath) {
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

// find returns the path of a volume's data without links. It mounts an image that is not mounted, and makes a volume
// whose first use is yet to come.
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

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// withoutLinks resolves the links in a path, if it exists.
func withoutLinks(path string) string {
	if real, err := filepath.EvalSymlinks(path); err == nil {
		return real
	}
	return path
}

// epoch says which of a volume's successive copies a node's data is, and the instant that it began with.
type epoch struct {
	number uint64
	at     int64
}

// readEpoch returns the epoch of the data in a home. Data that has never moved has none.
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

// Why data is set aside, which says for how long it is kept. What a move leaves behind is also on the new node, but
// other data may be the only copy of something.
const (
	asideMoved    = "moved"
	asideReplaced = "replaced"
	keepMoved     = 24 * time.Hour
	keepReplaced  = 30 * 24 * time.Hour
	asideTime     = "20060102T150405.000Z"
)

// newAside returns a free path for data that is set aside now.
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
		if path := filepath.Join(dir, now.Format(asideTime)+suffix); !exists(path) {
			return path, nil
		}
	}
}

// setAside takes a home's data away, and returns where it is now; "" if there was none.
func setAside(home holder, why string) (string, error) {
	if !exists(home.content()) {
		return "", nil
	}
	aside, err := newAside(home, why)
	if err != nil {
		return "", err
	}
	return aside, home.image().Unmounted(func() error { return rename(home.content(), aside) })
}

// rename is durable.
func rename(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return errors.Join(durable.SyncDir(filepath.Dir(to)), durable.SyncDir(filepath.Dir(from)))
}
