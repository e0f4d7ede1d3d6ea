package entry

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/moby/sys/user"
	"golang.org/x/sys/unix"
)

// Image is an image to run: its layers become the container's root file system, and
// its own user database says who the task is. The launcher mounts it in a mount
// namespace of its own (shim.Config.OwnMounts), so that the mount is the container's
// alone and ends with it.
type Image struct {
	// Layers are directories, the topmost first.
	Layers []string
	// Dir holds what the container changes. It is empty, and of one run only.
	Dir string
	// User is "name", "uid" or either with ":group"; empty = root.
	User string
	// Groups are names or ids that the user is in besides.
	Groups []string
	// Ambient are the capabilities that a user other than root effectively has.
	Ambient []string
	// Volumes are directories of the machine that begin with what the image has at a
	// path: from that path to the directory.
	Volumes map[string]string
	// Sources are files and directories of the machine that need care before
	// Config.Mounts shows them.
	Sources []Source
	// Parts are paths inside volumes that Config.Mounts shows.
	Parts []Part
	// Secrets, if set, is a directory whose files of root go to User.
	Secrets string
	// Unrecorded names the variables that Recall does not bring back, since they may be secrets.
	Unrecorded []string
}

// enter mounts the image and completes s with what only the image knows.
func (s *Spec) enter(i *Image) error {
	if err := i.takeSources(); err != nil {
		return err
	}
	root := filepath.Join(i.Dir, "root")
	if err := i.mount(root); err != nil {
		return fmt.Errorf("the image's file system cannot be mounted: %w", err)
	}
	s.Config.Rootfs = root
	fd, err := unix.Open(root, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return os.NewSyscallError("open", err)
	}
	defer unix.Close(fd)
	if err := s.become(i, fd); err != nil {
		return err
	}
	if i.Secrets != "" && s.UID != 0 {
		if err := giveTo(i.Secrets, s.UID); err != nil {
			return fmt.Errorf("give secrets/ to the task's user: %w", err)
		}
	}
	for path, dir := range i.Volumes {
		if err := fillVolume(fd, path, dir, func(draft string) error { return share(draft, s.UID, i.Groups) }); err != nil {
			return fmt.Errorf("the image's volume %s: %w", path, err)
		}
	}
	for _, p := range i.Parts {
		if err := p.take(fd, s.UID, s.GID); err != nil {
			return fmt.Errorf("volume_path %s: %w", p.Path, err)
		}
	}
	return nil
}

// mount puts the layers and a place for changes at root. What is changed ends with
// the container, so the kernel need not flush it (volatile).
func (i *Image) mount(root string) error {
	upper, work := filepath.Join(i.Dir, "upper"), filepath.Join(i.Dir, "work")
	for _, dir := range []string{upper, work, root} {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return err
		}
	}
	fs, err := unix.Fsopen("overlay", unix.FSOPEN_CLOEXEC)
	if err != nil {
		return i.mountByNames(root)
	}
	defer unix.Close(fs)
	for _, layer := range i.Layers {
		if err := unix.FsconfigSetString(fs, "lowerdir+", layer); errors.Is(err, unix.EINVAL) {
			return i.mountByNames(root) // before Linux 6.5
		} else if err != nil {
			return saidBy(fs, err)
		}
	}
	_ = unix.FsconfigSetFlag(fs, "volatile") // Linux 5.10; it only saves time
	err = errors.Join(unix.FsconfigSetString(fs, "upperdir", upper), unix.FsconfigSetString(fs, "workdir", work))
	if err == nil {
		err = unix.FsconfigCreate(fs)
	}
	if err != nil {
		return saidBy(fs, err)
	}
	fd, err := unix.Fsmount(fs, unix.FSMOUNT_CLOEXEC, 0)
	if err != nil {
		return saidBy(fs, err)
	}
	defer unix.Close(fd)
	return os.NewSyscallError("move_mount", unix.MoveMount(fd, "", unix.AT_FDCWD, root, unix.MOVE_MOUNT_F_EMPTY_PATH))
}

// saidBy adds what the kernel says of a mount that it refused.
func saidBy(fs int, err error) error {
	var text [512]byte
	if n, readErr := unix.Read(fs, text[:]); readErr == nil && n > 2 {
		return fmt.Errorf("%w: %s", err, strings.TrimSpace(string(text[2:n])))
	}
	return err
}

// mountByNames is mount for older kernels, which take at most a page of options:
// each layer has a link with a short name, relative to the working directory.
func (i *Image) mountByNames(root string) error {
	names := make([]string, len(i.Layers))
	for n, layer := range i.Layers {
		names[n] = strconv.Itoa(n)
		if err := os.Symlink(layer, filepath.Join(i.Dir, names[n])); err != nil {
			return err
		}
	}
	if err := os.Chdir(i.Dir); err != nil {
		return err
	}
	defer os.Chdir("/")
	options := "lowerdir=" + strings.Join(names, ":") + ",upperdir=upper,workdir=work"
	err := unix.Mount("overlay", root, "overlay", 0, options+",volatile")
	if errors.Is(err, unix.EINVAL) {
		err = unix.Mount("overlay", root, "overlay", 0, options)
	}
	return os.NewSyscallError("mount", err)
}

// inImage opens a file of the image; links in it lead nowhere else.
func inImage(root int, path string, flags uint64) (*os.File, error) {
	fd, err := unix.Openat2(root, path, &unix.OpenHow{
		Flags: flags | unix.O_CLOEXEC, Resolve: unix.RESOLVE_IN_ROOT | unix.RESOLVE_NO_MAGICLINKS,
	})
	if err != nil {
		return nil, &os.PathError{Op: "open", Path: path, Err: err}
	}
	return os.NewFile(uintptr(fd), path), nil
}

// database opens one that an image may lack.
func database(root int, path string) (io.ReadSeekCloser, error) {
	f, err := inImage(root, path, unix.O_RDONLY|unix.O_NONBLOCK)
	if errors.Is(err, os.ErrNotExist) {
		return none{strings.NewReader("")}, nil
	}
	return f, err
}

type none struct{ *strings.Reader }

func (none) Close() error { return nil }

// become finds the task's user in the image.
func (s *Spec) become(i *Image, root int) error {
	passwd, err := database(root, "/etc/passwd")
	if err != nil {
		return err
	}
	defer passwd.Close()
	groups, err := database(root, "/etc/group")
	if err != nil {
		return err
	}
	defer groups.Close()
	who, err := user.GetExecUser(i.User, &user.ExecUser{Home: "/"}, passwd, groups)
	if err != nil {
		return fmt.Errorf("user %q is not in the image's /etc/passwd and /etc/group: an id needs no entry there", i.User)
	}
	s.UID, s.GID, s.Groups = who.Uid, who.Gid, who.Sgids
	if len(i.Groups) > 0 {
		if _, err := groups.Seek(0, io.SeekStart); err != nil {
			return err
		}
		more, err := user.GetAdditionalGroups(i.Groups, groups)
		if err != nil {
			return fmt.Errorf("group_add: %w", err)
		}
		s.Groups = append(s.Groups, more...)
	}
	if caps := s.Config.Capabilities; s.UID != 0 && caps != nil {
		caps.Effective, caps.Permitted, caps.Inheritable, caps.Ambient = i.Ambient, i.Ambient, i.Ambient, i.Ambient
	}
	return nil
}

// giveTo gives a user what root owns in a directory. The agent wrote it before the image's users were known.
func giveTo(dir string, uid int) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	return fs.WalkDir(root.FS(), ".", func(name string, _ fs.DirEntry, err error) error {
		if info, gone := root.Lstat(name); gone == nil && info.Sys().(*syscall.Stat_t).Uid == 0 {
			return root.Lchown(name, uid, -1)
		}
		return err
	})
}
