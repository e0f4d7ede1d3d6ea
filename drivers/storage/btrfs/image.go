// Package btrfs stores a volume in an image file that contains a btrfs file system. That enforces the volume's size, and allows
// snapshots without pausing its writers.
//
//	DIR/image           the file, with all its blocks allocated
//	DIR/mount/data      the volume, a subvolume with a quota; it is missing, not empty, unless the image is mounted
//	DIR/mount/snapshot  while a copy is made
//
// Invariants:
//
//   - A file has at most one loop device, because two would destroy it. The device holds a lock on the file.
//   - The file is larger than the quota, because even overwriting needs new blocks.
//   - No process serves a mounted image, so tasks do not notice the end of the agent.
package btrfs

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/storage/tree"
	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/internal/keylock"
)

// FileName is the name of the file system image within its directory.
const FileName = "image"

// An image is larger than its volume by a quarter plus spareBytes, to hold metadata and the blocks that a snapshot keeps.
const spareBytes = 384 << 20

func fileBytes(sizeMB int) int64 { return int64(sizeMB)<<20/4*5 + spareBytes }

// ErrCannotGrow says that an image works, but has kept its size.
var ErrCannotGrow = errors.New("it keeps its size")

// Image is the path of the directory that holds a volume's file system image.
type Image string

// locks serialize mounting and resizing of each image, because a task may start while the volume is being copied or replaced.
var locks keylock.Set[Image]

func (i Image) lock() (unlock func()) {
	unlock, _ = locks.Lock(context.Background(), i) // cannot fail: the context is never canceled
	return unlock
}

func (i Image) file() string       { return filepath.Join(string(i), FileName) }
func (i Image) mountPoint() string { return filepath.Join(string(i), "mount") }

// Data returns the directory of the volume's files.
func (i Image) Data() string { return filepath.Join(i.mountPoint(), "data") }

// Exists reports whether the image has been made.
func (i Image) Exists() bool {
	_, err := os.Lstat(i.file())
	return err == nil
}

// Supported returns an error if this machine cannot create btrfs images. It loads no kernel module and starts no program.
func Supported() error {
	if os.Geteuid() != 0 {
		return errors.New("the agent does not run as root")
	}
	if _, err := os.Stat(loopControl); err != nil {
		return errors.New("the machine has no loop devices")
	}
	var kernel unix.Utsname
	_ = unix.Uname(&kernel) // it only fails for a bad pointer
	loaded, _ := os.ReadFile("/proc/filesystems")
	_, err := os.Stat(filepath.Join("/lib/modules", unix.ByteSliceToString(kernel.Release[:]), "kernel/fs/btrfs"))
	if err != nil && !bytes.Contains(loaded, []byte("\tbtrfs\n")) {
		return errors.New("the kernel has no btrfs")
	}
	_, err = program("mkfs.btrfs")
	return err
}

// program finds a btrfs-progs binary, even if PATH lacks the sbin directories.
func program(name string) (string, error) {
	for _, candidate := range []string{name, "/usr/sbin/" + name, "/sbin/" + name, "/usr/bin/" + name} {
		if path, err := exec.LookPath(candidate); err == nil {
			return path, nil
		}
	}
	return "", fmt.Errorf("%s is missing: install btrfs-progs", name)
}

func run(ctx context.Context, name string, args ...string) error {
	path, err := program(name)
	if err != nil {
		return err
	}
	if out, err := exec.CommandContext(ctx, path, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s %s: %w: %s", name, strings.Join(args, " "), err, bytes.TrimSpace(out))
	}
	return nil
}

// Create creates the file system image unless it exists, and leaves it unmounted. It calls prepare to initialize the empty
// volume. The image appears atomically.
func (i Image) Create(ctx context.Context, sizeMB int, prepare func(data string) error) (err error) {
	defer i.lock()()
	if i.Exists() {
		return nil
	}
	if err := Supported(); err != nil {
		return fmt.Errorf("a volume with a size cannot be made here: %w", err)
	}
	draft := Image(filepath.Join(string(i), "new-image"))
	if err := draft.Remove(); err != nil {
		return err
	}
	if err := durable.MkdirAll(string(draft), 0o700); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, draft.Remove()) }()
	if err := draft.allocate(fileBytes(sizeMB)); err != nil {
		return err
	}
	// Redundancy is left to the underlying disk, so duplicating the metadata would only cost time.
	if err := run(ctx, "mkfs.btrfs", "--quiet", "--nodiscard", "--metadata", "single", draft.file()); err != nil {
		return err
	}
	if err := draft.allocate(fileBytes(sizeMB)); err != nil { // reserve the blocks again, because mkfs may have punched holes
		return err
	}
	if err := draft.Mount(); err != nil {
		return err
	}
	if err := run(ctx, "btrfs", "quota", "enable", draft.mountPoint()); err != nil {
		return err
	}
	if err := run(ctx, "btrfs", "subvolume", "create", draft.Data()); err != nil {
		return err
	}
	if err := prepare(draft.Data()); err != nil {
		return err
	}
	if err := draft.Unmount(); err != nil {
		return err
	}
	if err := unix.Renameat2(unix.AT_FDCWD, draft.file(), unix.AT_FDCWD, i.file(), unix.RENAME_NOREPLACE); err != nil {
		return &fs.PathError{Op: "create", Path: i.file(), Err: err}
	}
	return durable.SyncDir(string(i))
}

// allocate makes the file at least size bytes long, and reserves its blocks.
func (i Image) allocate(size int64) error {
	f, err := os.OpenFile(i.file(), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if size > info.Size() {
		if err := tree.CheckRoom(string(i), size-info.Size()); err != nil {
			return fmt.Errorf("the image needs %d MB: %w", size>>20, err)
		}
	}
	err = unix.Fallocate(int(f.Fd()), 0, 0, size)
	if errors.Is(err, unix.ENOTSUP) {
		err = f.Truncate(max(size, info.Size()))
	}
	if err != nil {
		return &fs.PathError{Op: "allocate", Path: i.file(), Err: err}
	}
	return f.Sync()
}

// CheckRoom fails if the disk has no room for an existing image to grow to a size.
func (i Image) CheckRoom(sizeMB int) error {
	info, err := os.Stat(i.file())
	if err != nil || info.Size() >= fileBytes(sizeMB) || tree.CheckRoom(string(i), fileBytes(sizeMB)-info.Size()) == nil {
		return nil
	}
	return fmt.Errorf("for %d MB its image needs %d MB more, and the disk has no room for that: ask for less, or free space there",
		sizeMB, (fileBytes(sizeMB)-info.Size())>>20)
}

func (i Image) mounted() bool {
	mounted, _ := mountinfo.Mounted(i.mountPoint()) // fails if there is no such directory
	return mounted
}

// Mount mounts the image, unless it is mounted.
func (i Image) Mount() error {
	defer i.lock()()
	if i.mounted() {
		return nil
	}
	device, err := openLoop(i.file())
	if err != nil {
		return err
	}
	defer device.Close()
	if err := os.MkdirAll(i.mountPoint(), 0o700); err != nil {
		return err
	}
	// Mount without discard: it would punch holes into the image file, and a full disk could then corrupt the file system.
	if err := unix.Mount(device.Name(), i.mountPoint(), "btrfs", unix.MS_NOATIME, "nodiscard"); err != nil {
		return fmt.Errorf("mount %s: %w; the kernel's log may say why", i.file(), err)
	}
	return nil
}

// Unmount unmounts the image, if it is mounted. Its data is on disk afterwards.
func (i Image) Unmount() error { return i.Unmounted(func() error { return nil }) }

// Unmounted unmounts the image and calls do while blocking new mounts, so that do can safely rename the image file.
func (i Image) Unmounted(do func() error) error {
	defer i.lock()()
	if i.mounted() {
		f, err := os.Open(i.mountPoint())
		if err != nil {
			return err
		}
		// Sync explicitly, because another mount namespace may keep the file system mounted. Ignore errors, so that a broken
		// file system can still be removed.
		_ = unix.Syncfs(int(f.Fd()))
		_ = f.Close()
		if err := unmount(i.mountPoint()); err != nil {
			return fmt.Errorf("unmount %s: %w", i.mountPoint(), err)
		}
	}
	_ = unix.Rmdir(i.mountPoint()) // it may be missing
	return do()
}

// mountsIn returns the mounts at dir and below it.
func mountsIn(dir string) ([]*mountinfo.Info, error) {
	dir, err := filepath.EvalSymlinks(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return mountinfo.GetMounts(mountinfo.PrefixFilter(dir))
}

// UnmountAll unmounts the images in dir and below it.
func UnmountAll(dir string) error {
	mounts, err := mountsIn(dir)
	for _, m := range mounts {
		if i := Image(filepath.Dir(m.Mountpoint)); m.FSType == "btrfs" && m.Mountpoint == i.mountPoint() && i.Exists() {
			err = errors.Join(err, i.Unmount())
		}
	}
	return err
}

// Remove removes the directory with all that is in it. It need not hold an image. It refuses if anything other than
// images is mounted there.
func (i Image) Remove() error {
	if err := UnmountAll(string(i)); err != nil {
		return err
	}
	mounts, err := mountsIn(string(i))
	if err != nil {
		return err
	}
	if len(mounts) > 0 {
		return fmt.Errorf("%s is a mount point: unmount it first", mounts[0].Mountpoint)
	}
	return os.RemoveAll(string(i))
}

// Grow makes a mounted image large enough for a volume of the given size. It never shrinks it.
func (i Image) Grow(ctx context.Context, sizeMB int) error {
	return i.raise("size", sizeMB, func() error {
		if err := i.allocate(fileBytes(sizeMB)); err != nil {
			return fmt.Errorf("%w: %w", ErrCannotGrow, err)
		}
		if err := resizeLoop(i.file()); err != nil {
			return err
		}
		return run(ctx, "btrfs", "filesystem", "resize", "max", i.mountPoint())
	})
}

// Limit sets the volume's size quota, and grows the mounted image to fit. It never lowers the quota. Until it is first called,
// the volume can fill the whole image.
func (i Image) Limit(ctx context.Context, sizeMB int) error {
	if err := i.Grow(ctx, sizeMB); err != nil {
		return err
	}
	return i.raise("limit", sizeMB, func() error {
		return run(ctx, "btrfs", "qgroup", "limit", strconv.Itoa(sizeMB)+"M", i.Data())
	})
}

// raise calls apply, unless a note file in the image shows that it was already called for this size or a larger one.
func (i Image) raise(name string, sizeMB int, apply func() error) error {
	defer i.lock()()
	if !i.mounted() {
		return fmt.Errorf("%s is not mounted", i.file())
	}
	note := filepath.Join(i.mountPoint(), name)
	text, _ := os.ReadFile(note)
	if before, _ := strconv.Atoi(string(text)); before >= sizeMB {
		return nil
	}
	if err := apply(); err != nil {
		return err
	}
	// Record the new limit in a file. The sync below commits the quota change and this file together.
	if err := os.WriteFile(note, []byte(strconv.Itoa(sizeMB)), 0o600); err != nil {
		return err
	}
	f, err := os.Open(note)
	if err != nil {
		return err
	}
	return errors.Join(unix.Syncfs(int(f.Fd())), f.Close())
}

func (i Image) snapshot() string { return filepath.Join(i.mountPoint(), "snapshot") }

// Snapshot takes a snapshot of a mounted image in place of the last one, and returns its directory.
func (i Image) Snapshot(ctx context.Context) (string, error) {
	if err := i.DropSnapshot(); err != nil {
		return "", err
	}
	// Remove the quota groups of deleted snapshots, which kernels before 6.11 keep. Ignore errors, because old versions of
	// btrfs-progs lack this command.
	_ = run(ctx, "btrfs", "qgroup", "clear-stale", i.mountPoint())
	return i.snapshot(), run(ctx, "btrfs", "subvolume", "snapshot", "-r", i.Data(), i.snapshot())
}

// DropSnapshot deletes the snapshot, if there is one.
func (i Image) DropSnapshot() error {
	if _, err := os.Lstat(i.snapshot()); err != nil {
		return nil
	}
	return run(context.Background(), "btrfs", "subvolume", "delete", i.snapshot())
}

// Tight reports whether so little of the image is free that a snapshot could soon make writes fail.
func (i Image) Tight() bool {
	var st unix.Statfs_t
	return unix.Statfs(i.mountPoint(), &st) == nil && st.Bavail*uint64(st.Bsize) < spareBytes/4
}
