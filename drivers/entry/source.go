package entry

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/subpath"
)

// Source is a host file or directory to mount in a container.
type Source struct {
	// At is the staging path for this run, which Config.Mounts uses as the mount source.
	At string
	// Path is the file or directory to stage. If Base is set, Path is relative to it and symbolic links cannot
	// escape it.
	Base, Path string
	// Hidden is a path below Base that the mount must not expose.
	Hidden string
	// Shared makes later mounts below the source propagate between host and container.
	Shared bool
}

// takeSources mounts the sources at their staging paths in the launcher's mount namespace. It clones the shared
// ones first, and then makes the namespace a slave, so that no other mount propagates to the host.
func (i *Image) takeSources() error {
	copies := make([]int, len(i.Sources))
	take := func(shared bool) error {
		for n, s := range i.Sources {
			if s.Shared != shared {
				continue
			}
			fd, err := s.copy()
			if err != nil {
				return err
			}
			copies[n] = fd
		}
		return nil
	}
	if err := take(true); err != nil {
		return err
	}
	if err := unix.Mount("", "/", "", unix.MS_SLAVE|unix.MS_REC, ""); err != nil {
		return os.NewSyscallError("mount", err)
	}
	if err := take(false); err != nil {
		return err
	}
	for n, s := range i.Sources {
		err := s.place(copies[n])
		unix.Close(copies[n])
		if err != nil {
			return fmt.Errorf("%s cannot be mounted: %w", s.Path, err)
		}
	}
	return nil
}

// copy returns a detached, recursive clone of the source's mount.
func (s *Source) copy() (int, error) {
	from := unix.AT_FDCWD
	path := s.Path
	flags := uint(unix.OPEN_TREE_CLONE | unix.OPEN_TREE_CLOEXEC | unix.AT_RECURSIVE)
	if s.Base != "" {
		f, err := s.find()
		if err != nil {
			return -1, err
		}
		defer f.Close()
		from = int(f.Fd())
		path = ""
		flags = flags | unix.AT_EMPTY_PATH
	}
	fd, err := unix.OpenTree(from, path, flags)
	if err != nil {
		return -1, fmt.Errorf("%s cannot be mounted: %w", s.Path, err)
	}
	return fd, nil
}

// find opens the source, treating Base as the root directory. Even absolute symbolic links resolve inside Base.
func (s *Source) find() (*os.File, error) {
	base, err := unix.Open(s.Base, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, &os.PathError{Op: "open", Path: s.Base, Err: err}
	}
	defer unix.Close(base)
	f, err := openInRoot(base, s.Path, unix.O_PATH)
	if errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("%s does not exist in the task's directory or volume, or a link in it leads out", s.Path)
	}
	if err != nil || s.Hidden == "" {
		return f, err
	}
	real, err := os.Readlink(fmt.Sprintf("/proc/self/fd/%d", f.Fd()))
	hidden := filepath.Join(s.Base, s.Hidden)
	if err == nil && (subpath.Within(real, hidden) || subpath.Within(hidden, real)) {
		err = fmt.Errorf("%s holds what is not the task's: mount a directory below it, such as local", s.Path)
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

// place attaches the cloned mount fd at s.At.
func (s *Source) place(fd int) error {
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return err
	}
	err := os.MkdirAll(filepath.Dir(s.At), 0o755)
	if st.Mode&unix.S_IFMT == unix.S_IFDIR {
		err = errors.Join(err, os.MkdirAll(s.At, 0o755))
	} else if err == nil {
		err = os.WriteFile(s.At, nil, 0o644)
	}
	if err != nil {
		return err
	}
	return unix.MoveMount(fd, "", unix.AT_FDCWD, s.At, unix.MOVE_MOUNT_F_EMPTY_PATH)
}
