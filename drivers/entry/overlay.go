package entry

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/thread"
)

// errOldOverlay says that the kernel cannot take an overlay's options one by one.
var errOldOverlay = errors.New("the options of the overlay need mount(2)")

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

// Mount mounts an overlay of the layers and a writable directory at root. The mount is volatile, which skips syncing, because
// each container's end would otherwise wait for the whole disk. So a power cut may leave the writable layer incomplete.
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
	err := i.mountByPaths(root, upper, work)
	if err == nil {
		return nil
	}
	// Fall back to mount(2), for older kernels and for paths of more than 255 bytes.
	second := i.mountByNames(root)
	if second == nil || errors.Is(err, errOldOverlay) {
		return second
	}
	return err // only the first error has the kernel's explanation
}

// mountByPaths uses the mount API that overlayfs has had in full since Linux 6.8.
func (i *Image) mountByPaths(root, upper, work string) error {
	fs, err := unix.Fsopen("overlay", unix.FSOPEN_CLOEXEC)
	if err != nil {
		return errOldOverlay
	}
	defer unix.Close(fs)
	// Detect old kernels with a bogus option: before Linux 6.5 any option is accepted here. An unsupported one would be refused
	// only when the file system is created, which writes a line to the kernel's log for every container.
	if unix.FsconfigSetFlag(fs, "no-such-option") == nil {
		return errOldOverlay
	}
	for _, layer := range i.Layers {
		err := unix.FsconfigSetString(fs, "lowerdir+", layer)
		if errors.Is(err, unix.EINVAL) {
			return errOldOverlay
		}
		if err != nil {
			return withKernelMessage(fs, err)
		}
	}
	_ = unix.FsconfigSetFlag(fs, "volatile") // optional: only an optimization
	err = unix.FsconfigSetString(fs, "upperdir", upper)
	if err == nil {
		err = unix.FsconfigSetString(fs, "workdir", work)
	}
	for _, feature := range i.featuresOff() {
		if err == nil {
			err = unix.FsconfigSetString(fs, feature, "off")
		}
	}
	if err == nil {
		err = unix.FsconfigCreate(fs)
	}
	if err != nil {
		return withKernelMessage(fs, err)
	}
	fd, err := unix.Fsmount(fs, unix.FSMOUNT_CLOEXEC, 0)
	if err != nil {
		return withKernelMessage(fs, err)
	}
	defer unix.Close(fd)
	return os.NewSyscallError("move_mount", unix.MoveMount(fd, "", unix.AT_FDCWD, root, unix.MOVE_MOUNT_F_EMPTY_PATH))
}

// withKernelMessage adds the kernel's message from the fsopen descriptor fs to a mount error.
func withKernelMessage(fs int, err error) error {
	var text [1024]byte
	_, _ = unix.Read(fs, text[:]) // skip the message about no-such-option
	if n, readErr := unix.Read(fs, text[:]); readErr == nil && n > 2 {
		return fmt.Errorf("%w: %s", err, strings.TrimSpace(string(text[2:n])))
	}
	return err
}

// mountByNames mounts the overlay with mount(2), whose options must fit in one page. To keep them short, it refers to each
// layer by a short symbolic link, relative to the working directory.
func (i *Image) mountByNames(root string) error {
	names := make([]string, len(i.Layers))
	for n, layer := range i.Layers {
		names[n] = strconv.Itoa(n)
		link := filepath.Join(i.changesDir(), names[n])
		_ = os.Remove(link) // an earlier run may have left it
		if err := os.Symlink(layer, link); err != nil {
			return err
		}
	}
	if err := os.Chdir(i.changesDir()); err != nil {
		return err
	}
	defer os.Chdir("/")
	options := "lowerdir=" + strings.Join(names, ":") + ",upperdir=upper,workdir=work"
	for _, feature := range i.featuresOff() {
		options += "," + feature + "=off"
	}
	err := unix.Mount("overlay", root, "overlay", 0, options+",volatile")
	if errors.Is(err, unix.EINVAL) {
		err = unix.Mount("overlay", root, "overlay", 0, options)
	}
	return os.NewSyscallError("mount", err)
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
