package entry

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/moby/sys/user"
	"golang.org/x/sys/unix"
)

// Image is an image to run. Its layers become the container's root file system, and the task's user is looked up
// in its /etc/passwd. The launcher mounts it in a private mount namespace (shim.Config.OwnMounts), so the mount is
// visible only to the container and disappears with it.
type Image struct {
	// Layers are directories, the topmost first.
	Layers []string
	// Dir holds the container's writable layer. It must be empty, and is used for one run only.
	Dir string
	// Changes, if set, holds the writable layer instead of Dir. It may have that of an earlier run.
	Changes string `json:",omitempty"`
	// Kept is set if the writable layer is read afterwards, for example as a layer of an image.
	Kept bool `json:",omitempty"`
	// Resumed is set if a later run goes on with the writable layer, also after a power cut.
	Resumed bool `json:",omitempty"`
	// Marked gives the container Docker's /.dockerenv, by which many programs tell that they run in one.
	Marked bool `json:",omitempty"`
	// User is "name", "uid" or either with ":group"; empty = root.
	User string
	// NonRoot refuses a User with the ID 0.
	NonRoot bool
	// Groups are the names or IDs of additional groups.
	Groups []string
	// Volumes maps paths in the image to the host directories that are seeded with their content.
	Volumes map[string]string
	// Anonymous are the task's own volumes, by their paths in the container.
	Anonymous map[string]Anonymous
	// Links are the files that lie in volumes of their own.
	Links []Link `json:",omitempty"`
	// Local, if set, describes a mounted directory into which the image's files at the same path are merged.
	Local *Merge
	// Hidden lists mount points for which to warn if the mount hides files of the image.
	Hidden []string
	// Sources are host paths that the launcher first mounts at staging paths, which Config.Mounts then uses as its sources.
	Sources []Source
	// Parts are paths inside volumes that the launcher first mounts at staging paths, which Config.Mounts then uses as its sources.
	Parts []Part
	// FSGroup, if set, is the group to which GroupOwned are given.
	FSGroup    *int     `json:",omitempty"`
	GroupOwned []Source `json:",omitempty"`
	// Secrets, if set, is a directory whose root-owned files are chowned to User.
	Secrets string
	// Unrecorded names the environment variables that may be secrets, and so are not saved on disk for later exec commands (see Recall).
	// It is sorted.
	Unrecorded []string
}

// enter mounts the image, resolves the task's user in it and seeds the volumes.
func (s *Spec) enter(i *Image, warn func(string)) error {
	if err := i.takeSources(); err != nil {
		return err
	}
	if err := i.mark(); err != nil {
		return err
	}
	root, plain := filepath.Join(i.Dir, "root"), i
	if s.Users != nil { // this mount is only read from, and the container gets another
		plain = &Image{Layers: i.Layers, Dir: filepath.Join(i.Dir, "plain")}
	}
	if err := plain.Mount(root); err != nil {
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
		if err := chownRootFiles(i.Secrets, s.UID, append([]int{s.GID}, s.Groups...), i.FSGroup); err != nil {
			return fmt.Errorf("give secrets/ to the task's user: %w", err)
		}
	}
	if err := i.fill(fd, s.UID); err != nil {
		return err
	}
	if err := s.link(root); err != nil {
		return err
	}
	if err := i.applyFSGroup(s.Users); err != nil {
		return err
	}
	for _, path := range i.Hidden {
		if hasFiles(fd, path) {
			warn(fmt.Sprintf("the image's own %s is hidden by the directory that every task has there", path))
		}
	}
	for _, p := range i.Parts {
		if err := p.take(fd, s.UID, s.GID); err != nil {
			return fmt.Errorf("volume_path %s: %w", p.Path, err)
		}
	}
	return nil
}

// openTries bounds the attempts of openInRoot.
const openTries = 128

// openInRoot opens a path below root, resolving symbolic links as if root were "/".
func openInRoot(root int, path string, flags uint64) (*os.File, error) {
	how := &unix.OpenHow{Flags: flags | unix.O_CLOEXEC, Resolve: unix.RESOLVE_IN_ROOT | unix.RESOLVE_NO_MAGICLINKS}
	fd, err := unix.Openat2(root, path, how)
	// Retry: the kernel fails to resolve ".." with EAGAIN if anything on the machine is mounted or renamed meanwhile.
	for try := 0; err == unix.EAGAIN && try < openTries; try++ {
		fd, err = unix.Openat2(root, path, how)
	}
	if err != nil {
		return nil, &os.PathError{Op: "open", Path: path, Err: err}
	}
	return os.NewFile(uintptr(fd), path), nil
}

// database opens the image's passwd or group file. A missing file reads as empty.
func database(root int, path string) (io.ReadSeekCloser, error) {
	f, err := openInRoot(root, path, unix.O_RDONLY|unix.O_NONBLOCK)
	if errors.Is(err, os.ErrNotExist) {
		return none{strings.NewReader("")}, nil
	}
	return f, err
}

type none struct{ *strings.Reader }

func (none) Close() error { return nil }

// become looks up the task's user in the image.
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
	if i.NonRoot && uint32(who.Uid) == 0 {
		return errors.New("the task would run as root, which run_as_non_root (runAsNonRoot) forbids: give it another user, or an image with a USER")
	}
	s.UID = who.Uid
	s.GID = who.Gid
	s.Groups = who.Sgids
	s.home = who.Home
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
		// As under Docker and containerd, execve then leaves the user only those that the program has as file capabilities.
		caps.Effective = nil
	}
	return nil
}

// rootsFiles is model.RootsFiles, which drivers do not import.
const rootsFiles = "root.only"

// chownRootFiles chowns the root-owned files in dir to uid. The agent wrote them before the image's user was known.
// Those of fsGroup, and those that only the user's groups can read, stay root's,
// because programs such as PostgreSQL refuse a key of their own that a group can read.
func chownRootFiles(dir string, uid int, groups []int, fsGroup *int) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	return fs.WalkDir(root.FS(), ".", func(name string, entry fs.DirEntry, err error) error {
		if name == rootsFiles && entry.IsDir() {
			return fs.SkipDir
		}
		info, gone := root.Lstat(name)
		if gone != nil {
			return err
		}
		st := info.Sys().(*syscall.Stat_t)
		forGroup := !info.IsDir() && info.Mode()&0o044 == 0o040 && slices.Contains(groups, int(st.Gid))
		if st.Uid == 0 && !forGroup && (fsGroup == nil || int(st.Gid) != *fsGroup) {
			return root.Lchown(name, uid, -1)
		}
		return err
	})
}
