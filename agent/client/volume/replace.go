package volume

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/model"
)

// Replace replaces a volume's data, and creates the volume if the node lacks it. fill must write the new data into an empty
// directory and sync it. When restoring, backupID names the backup, and fill is skipped if that backup is known to be restored
// already.
func (c *Copier) Replace(ctx context.Context, v *model.HostVolume, backupID string, fill func(dir string) error) (*msg.CopyResult, error) {
	return (&replacement{Copier: c, volume: v, backupID: backupID, fill: fill}).run(ctx)
}

// replacement is the state of one call to Replace.
type replacement struct {
	*Copier
	volume   *model.HostVolume
	backupID string
	fill     func(dir string) error
	// set is the group of volumes whose data is replaced together with this one's.
	set *set
	// resumable is set if fill can resume from the partial data of an earlier attempt with the same backup.
	resumable bool
	// disposable is set if the old data is removed once the new data is whole, instead of being set aside.
	disposable bool
}

func (r *replacement) run(ctx context.Context) (*msg.CopyResult, error) {
	c, v := r.Copier, r.volume
	if err := r.dropOtherDraft(); err != nil {
		return nil, err
	}
	path, err := c.pathOf(v)
	if err != nil {
		return nil, err
	}
	real := withoutLinks(path)
	if err := checkNoMountsBelow(real); err != nil {
		return nil, err
	}
	result := &msg.CopyResult{HostPath: path}
	if v.SizeMB == 0 && isMountPoint(real) {
		err = r.fillMountPoint(ctx, real)
	} else {
		result.SetAside, err = r.swapIn(ctx, real)
	}
	if err != nil {
		return nil, err
	}
	if r.disposable && result.SetAside != "" && (holder{dir: result.SetAside}).remove() == nil { // otherwise it expires
		result.SetAside = ""
	}
	if v.Managed() {
		MarkOwner(v.ID, path, v.NodeID, v.NodeName)
	}
	c.Logger.Info("replaced the data of a volume", "volume", v.Name, "path", path, "set_aside", result.SetAside)
	return result, nil
}

// swapIn writes the new data to a draft directory while the volume's tasks keep running, and stops them only for the swap. It
// returns the path to which the old data was moved.
func (r *replacement) swapIn(ctx context.Context, path string) (aside string, err error) {
	c, v := r.Copier, r.volume
	home, target, err := c.homeFor(v, path)
	if err != nil {
		return "", err
	}
	draft := home.below(draftName)
	defer func() {
		if c.keepsDraft(v.ID) {
			return
		}
		if err := draft.remove(); err != nil {
			c.Logger.Warn("cannot remove the draft of a volume", "path", draft.dir, "error", err)
		}
		_ = unix.Rmdir(home.dir) // fails, as intended, unless it is empty
	}()
	if err := r.fillDraft(ctx, draft); err != nil {
		return "", err
	}
	resume, err := c.suspend(ctx, v, withoutLinks(path))
	if err != nil {
		return "", err
	}
	defer resume()
	if err := checkNoMountsBelow(withoutLinks(path)); err != nil { // check again, because writing the draft may have taken hours
		return "", err
	}
	if v.Managed() {
		if err := writeEpoch(home, epoch{number: v.Epoch}); err != nil {
			return "", err
		}
	}
	own := &plannedSwap{Home: home.dir, SizeMB: home.sizeMB, Target: target, Inode: inodeAt(draft.content())}
	err = meet(ctx, r.set, own, c.swapAll)
	if err := errors.Join(err, serve(context.WithoutCancel(ctx), home)); err != nil || own.aside == "" {
		return "", err
	}
	return own.aside, c.restartUsers(ctx, v, withoutLinks(own.aside))
}

// homeFor creates the home directory of the volume at path, and returns it with what a swap renames.
func (c *Copier) homeFor(v *model.HostVolume, path string) (home holder, target string, err error) {
	home, err = c.makeHome(v)
	if err != nil || v.Managed() {
		return home, home.content(), err
	}
	home, err = homeNextTo(path, home)
	return home, path, err
}

// restartUsers restarts the volume's tasks, in case one started during the swap and still sees the old data.
func (c *Copier) restartUsers(ctx context.Context, v *model.HostVolume, path string) error {
	resume, err := c.suspend(ctx, v, path)
	if err == nil {
		resume()
	}
	return err
}

// homeNextTo creates a volume's home directory next to a path that the operator chose, and links to it from the default home.
func homeNextTo(path string, usual holder) (holder, error) {
	home := holder{dir: path + homeSuffix}
	if err := durable.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return home, err
	}
	if err := durable.MkdirAll(home.dir, 0o700); err != nil {
		return home, err
	}
	if err := checkHome(home.dir); err != nil {
		return home, err
	}
	link := filepath.Join(usual.dir, elsewhereName)
	if err := durable.Remove(link); err != nil {
		return home, err
	}
	return home, os.Symlink(home.dir, link)
}

// checkHome returns an error if the home directory next to an operator's path was not created by the agent.
func checkHome(dir string) error {
	var st unix.Stat_t
	if err := unix.Lstat(dir, &st); err != nil || st.Mode != unix.S_IFDIR|0o700 && st.Mode != unix.S_IFDIR|unix.S_ISGID|0o700 || int(st.Uid) != os.Geteuid() {
		return model.Errorf(model.CodeConflict, "%s is in the way: Steppe keeps the volume's replaced data there, in a directory that only the agent can enter",
			dir)
	}
	return nil
}

func (r *replacement) fillDraft(ctx context.Context, draft holder) error {
	if !r.keepsDraft(r.volume.ID) {
		if err := draft.remove(); err != nil {
			return err
		}
	}
	if err := draft.make(ctx); err != nil {
		return err
	}
	return errors.Join(r.fetch(draft.dir, draft.data()), draft.image().Unmount())
}

// suspend stops the allocations that use a volume at path.
func (c *Copier) suspend(ctx context.Context, v *model.HostVolume, path string) (resume func(), err error) {
	users := c.claimants(v)
	for _, u := range c.uses(v, path) {
		if !u.possible && !slices.Contains(users, u.alloc) {
			users = append(users, u.alloc)
		}
	}
	resumes := make([]func(), len(users))
	errs := make(chan error)
	for i, a := range users {
		go func() {
			var err error
			resumes[i], err = a.Suspend(ctx, fmt.Sprintf("the data of volume %q is replaced", v.Name))
			errs <- err
		}()
	}
	for range users {
		err = errors.Join(err, <-errs)
	}
	resume = func() {
		for _, r := range resumes {
			if r != nil {
				r()
			}
		}
		for _, a := range users { // or the servers would take the status from before for a sign that the tasks are back
			a.AwaitReport(ctx)
		}
	}
	if err != nil {
		resume()
		return nil, err
	}
	return resume, nil
}

// swap atomically exchanges a draft's data with target, and returns the path of the old data. It first moves the draft to that
// path, so that the old data never ends up in the draft directory, where cleanup would delete it.
func swap(home, draft holder, target, why string) (aside string, err error) {
	if !durable.Exists(target) {
		return "", rename(draft.content(), target)
	}
	if aside, err = newAside(home, why); err != nil {
		return "", err
	}
	if err := rename(draft.content(), aside); err != nil {
		return "", err
	}
	err = unix.Renameat2(unix.AT_FDCWD, aside, unix.AT_FDCWD, target, unix.RENAME_EXCHANGE)
	if errors.Is(err, unix.EINVAL) { // some file systems, such as NFS, have no atomic exchange
		return swapInSteps(home, aside, target, why)
	}
	if err != nil {
		return "", errors.Join(fmt.Errorf("swap the data at %s: %w", target, err), os.RemoveAll(aside))
	}
	return aside, errors.Join(durable.SyncDir(filepath.Dir(aside)), durable.SyncDir(filepath.Dir(target)))
}

// swapInSteps is like swap, but uses two renames. If the agent dies between them, target is missing, which keeps tasks from starting.
func swapInSteps(home holder, fresh, target, why string) (aside string, err error) {
	if aside, err = newAside(home, why); err != nil {
		return "", err
	}
	if err := rename(target, aside); err != nil {
		return "", err
	}
	return aside, rename(fresh, target)
}

// serve prepares the data in a volume's home directory for use by tasks.
func serve(ctx context.Context, home holder) error {
	if home.sizeMB == 0 || !home.image().Exists() {
		return nil
	}
	if err := home.image().Mount(); err != nil {
		return err
	}
	return home.image().Limit(ctx, home.sizeMB)
}
