package volume

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/drivers/storage/archive"
	"github.com/steppe-project/steppe/drivers/storage/tree"
	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/model"
)

// staging is a volume whose task prepares its next data within it, as a database does that restores a dump.
type staging struct {
	*Copier
	volume *model.HostVolume
	home   holder
	// path has the volume's files, and target is what a swap renames.
	path, target string
}

func (c *Copier) stagingOf(ctx context.Context, v *model.HostVolume) (*staging, error) {
	path, err := c.find(ctx, v)
	if err != nil {
		return nil, err
	}
	if v.SizeMB == 0 && isMountPoint(path) {
		return nil, model.Errorf(model.CodeConflict, "%s is a mount point, whose data cannot be swapped: keep the volume in a directory below it", path)
	}
	s := &staging{Copier: c, volume: v, path: path}
	s.home, s.target, err = c.homeFor(v, path)
	return s, err
}

// earlier returns the paths of the data that msg.CopySwap has set aside, the oldest first.
func (s *staging) earlier() (paths []string) {
	entries, _ := os.ReadDir(filepath.Join(s.home.dir, asideName)) // most volumes have no set-aside directory
	for _, e := range entries {
		if strings.Contains(e.Name(), "-"+asideSwapped) {
			paths = append(paths, filepath.Join(s.home.dir, asideName, e.Name()))
		}
	}
	return paths
}

// listEarlier handles msg.CopyEarlier.
func (c *Copier) listEarlier(ctx context.Context, start *msg.CopyStart, _ *msg.CopyConn) (*msg.CopyResult, error) {
	s, err := c.stagingOf(ctx, &start.Volume)
	if err != nil {
		return nil, err
	}
	if slices.Contains(s.earlier(), start.Earlier) {
		// Data that is half removed must not pass for some that can be brought back.
		gone := s.home.below(draftName)
		if err := s.emptyDraft(); err != nil {
			return nil, err
		}
		if err := rename(start.Earlier, filepath.Join(gone.dir, asideName)); err != nil {
			return nil, err
		}
		if err := gone.remove(); err != nil {
			return nil, err
		}
	}
	return &msg.CopyResult{Earlier: s.earlier()}, nil
}

func (s *staging) emptyDraft() error {
	if err := s.dropDraft(s.volume.ID); err != nil {
		return err
	}
	draft := s.home.below(draftName)
	if err := draft.remove(); err != nil {
		return err
	}
	return durable.MkdirAll(draft.dir, 0o700)
}

// swapStaged handles msg.CopySwap.
func (c *Copier) swapStaged(ctx context.Context, start *msg.CopyStart, _ *msg.CopyConn) (*msg.CopyResult, error) {
	if !isID(start.Tag) {
		return nil, model.Errorf(model.CodeInvalid, "a swap needs a tag")
	}
	s, err := c.stagingOf(ctx, &start.Volume)
	if err != nil {
		return nil, err
	}
	own := &plannedSwap{Home: s.home.dir, SizeMB: s.home.sizeMB, Target: s.target, Why: asideSwapped + start.Tag}
	for _, path := range s.earlier() {
		if strings.Contains(filepath.Base(path), own.Why) { // an earlier call has done it
			return &msg.CopyResult{SetAside: path}, nil
		}
		if path == start.Earlier {
			own.Inode = inodeAt(path)
		}
	}
	if start.Earlier != "" && own.Inode == 0 {
		return nil, model.Errorf(model.CodeNotFound, "%s is no longer there, and nothing was changed", start.Earlier)
	}
	if err := s.emptyDraft(); err != nil {
		return nil, err
	}
	err = s.swapIn(ctx, own)
	if own.Inode == 0 || own.aside != "" { // otherwise the draft may be data that was to be brought back
		err = errors.Join(err, s.home.below(draftName).remove())
	}
	if err != nil {
		return nil, err
	}
	c.Logger.Info("swapped the data of a volume", "volume", start.Volume.Name, "set_aside", own.aside)
	return &msg.CopyResult{SetAside: own.aside}, c.restartUsers(ctx, s.volume, withoutLinks(own.aside))
}

// swapIn stops the volume's tasks for a swap. Unless that names its new data already, it is the staged directory.
func (s *staging) swapIn(ctx context.Context, own *plannedSwap) error {
	top, err := s.topOf(ctx, s.volume)
	if err != nil {
		return err
	}
	draft := s.home.below(draftName)
	if own.Inode == 0 && draft.sizeMB > 0 {
		if err := s.copyStaged(ctx, draft, top); err != nil {
			return explainFull(err)
		}
	}
	resume, err := s.suspend(ctx, s.volume, s.path)
	if err != nil {
		return err
	}
	defer resume()
	if err := checkNoMountsBelow(s.path); err != nil {
		return err
	}
	if own.Inode == 0 {
		if err := s.takeStaged(draft, top); err != nil {
			return err
		}
		own.Inode = inodeAt(draft.content())
	}
	return errors.Join(s.swapAll([]*plannedSwap{own}), serve(context.WithoutCancel(ctx), s.home))
}

// openStaged follows no link, since a task has made the directory.
func (s *staging) openStaged() (*os.File, error) {
	dir, err := os.OpenFile(filepath.Join(s.path, msg.StagedName), os.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW, 0)
	if err != nil {
		return nil, model.Errorf(model.CodeConflict, "the new data is no longer there (%v), and nothing was changed: run the command again", err)
	}
	return dir, nil
}

// copyStaged fills the draft of a volume with a size, which is a disk image of its own.
func (s *staging) copyStaged(ctx context.Context, draft holder, top tree.Entry) error {
	dir, err := s.openStaged()
	if err != nil {
		return err
	}
	defer dir.Close()
	r := &replacement{Copier: s.Copier, volume: s.volume}
	r.fill = func(to string) error {
		in, out := io.Pipe()
		exported := make(chan struct{})
		go func() {
			defer close(exported)
			_, err := archive.Export(ctx, tree.Dir(fmt.Sprintf("/proc/self/fd/%d/.", dir.Fd())), "", out)
			out.CloseWithError(err)
		}()
		_, err := archive.Import(ctx, in, to, archive.Options{Top: top})
		in.Close()
		<-exported
		if err != nil {
			return err
		}
		return setTop(to, top)
	}
	return r.fillDraft(ctx, draft)
}

// takeStaged moves the staged directory out of the volume, whose tasks are stopped.
func (s *staging) takeStaged(draft holder, top tree.Entry) error {
	dir, err := s.openStaged()
	if err != nil {
		return err
	}
	defer dir.Close()
	if draft.sizeMB > 0 {
		return os.RemoveAll(dir.Name())
	}
	if err := rename(dir.Name(), draft.content()); err != nil {
		return err
	}
	if withoutLinks(draft.content()) != filepath.Join(withoutLinks(draft.dir), dataName) {
		return model.Errorf(model.CodeConflict, "the new data has become a link, and nothing was changed")
	}
	return setTop(draft.content(), top)
}

func setTop(dir string, top tree.Entry) error {
	return errors.Join(os.Lchown(dir, int(top.UID), int(top.GID)), unix.Chmod(dir, top.Mode&^tree.TypeMask), durable.SyncDir(dir))
}
