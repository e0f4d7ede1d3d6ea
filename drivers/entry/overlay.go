package entry

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/thread"
)

// Upper is the directory in Image.Dir that gets the changes.
const Upper = "upper"

// featuresOff returns the features of overlayfs that a kept layer must do without. With them, a renamed directory, a file with a
// new owner or a hard link would only refer to data elsewhere. Distributions differ in which of them are on by default.
func (i *Image) featuresOff() []string {
	if !i.Kept {
		return nil
	}
	return []string{"redirect_dir", "metacopy", "index"}
}

func (i *Image) changesDir() string { return cmp.Or(i.Changes, i.Dir) }

// mark writes /.dockerenv into the writable layer, unless an earlier run has left or deleted it. It is no mount, because some images delete it.
func (i *Image) mark() error {
	if !i.Marked {
		return nil
	}
	upper := filepath.Join(i.changesDir(), Upper)
	if err := os.MkdirAll(upper, 0o755); err != nil {
		return err
	}
	if err := unix.Mknod(filepath.Join(upper, ".dockerenv"), unix.S_IFREG|0o755, 0); err != nil && !errors.Is(err, unix.EEXIST) {
		return os.NewSyscallError("mknod", err)
	}
	return nil
}

// Mount mounts an overlay of the layers and a writable directory at root. Unless that is resumed, the mount is volatile, which
// skips syncing, because each container's end would otherwise wait for the whole disk. A power cut may then leave even the copy of a
// file empty that has only got a new owner.
func (i *Image) Mount(root string) error {
	upper, work := filepath.Join(i.changesDir(), Upper), filepath.Join(i.changesDir(), "work")
	if err := os.RemoveAll(work); err != nil { // a volatile mount leaves a mark there, which refuses the next one
		return err
	}
	for _, dir := range []string{upper, work, root} {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return err
		}
	}
	return i.mountByNames(root)
}

// mountByNames mounts the overlay with mount(2), whose options must fit in one page. To keep them short, it refers to each
// layer by a short symbolic link, relative to the working directory. The 500 layers that overlayfs allows then take half a page.
func (i *Image) mountByNames(root string) error {
	names := make([]string, len(i.Layers))
	for n, layer := range i.Layers {
		names[n] = strconv.Itoa(n)
		link := filepath.Join(i.changesDir(), names[n])
		_ = os.Remove(link) // an earlier run may have left it
		if err := os.Symlink(layer, link); err != nil {
			return err
		}
		defer os.Remove(link) // the kernel follows it only while it mounts
	}
	if err := os.Chdir(i.changesDir()); err != nil {
		return err
	}
	defer os.Chdir("/")
	options := "lowerdir=" + strings.Join(names, ":") + ",upperdir=upper,workdir=work"
	for _, feature := range i.featuresOff() {
		options += "," + feature + "=off"
	}
	if !i.Resumed {
		err := unix.Mount("overlay", root, "overlay", 0, options+",volatile")
		if !errors.Is(err, unix.EINVAL) { // kernels before 5.10 lack the option
			return os.NewSyscallError("mount", err)
		}
	}
	return os.NewSyscallError("mount", unix.Mount("overlay", root, "overlay", 0, options))
}

// Try mounts the image as a launcher would, and calls use with its root. The mount is
// visible only to the goroutine of that call, and is gone afterwards.
func (i *Image) Try(use func(root string) error) error {
	return inOwnMounts(func() error {
		root := filepath.Join(i.Dir, "root")
		if err := i.Mount(root); err != nil {
			return err
		}
		defer unix.Unmount(root, unix.MNT_DETACH)
		return use(root)
	})
}

// inOwnMounts calls f in a mount namespace that ends with the call.
func inOwnMounts(f func() error) error {
	return thread.Disposable(func() error {
		if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
			return os.NewSyscallError("unshare", err)
		}
		if err := unix.Mount("", "/", "", unix.MS_SLAVE|unix.MS_REC, ""); err != nil {
			return os.NewSyscallError("mount", err)
		}
		return f()
	})
}
