package unpack

import (
	"errors"
	"fmt"
	"os"
	"path"
	"strings"

	"golang.org/x/sys/unix"
)

const (
	maxLinks    = 40  // symbolic links on one path, as Linux has it
	maxOpenDirs = 256 // directories that are kept open
)

// openDirectory is an open directory of the layer. path has its symbolic links resolved.
type openDirectory struct {
	fd   int
	path string
}

func newWriter(dir string) (*writer, error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	fd, err := unix.Open(dir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		root.Close()
		return nil, &os.PathError{Op: "open", Path: dir, Err: err}
	}
	top := &openDirectory{fd: fd}
	return &writer{
		root: root, top: top, known: map[string]*openDirectory{"": top},
		stamps: map[string]stamp{}, implied: map[string]bool{}, buf: make([]byte, bufferBytes),
		uid: os.Geteuid(), gid: os.Getegid(), umask: umask(),
	}, nil
}

// umask returns this process's umask without changing it.
func umask() uint32 {
	data, err := os.ReadFile("/proc/self/status")
	if err != nil {
		return 0o777
	}
	_, rest, _ := strings.Cut(string(data), "\nUmask:")
	var mask uint32
	if _, err := fmt.Sscanf(rest, "%o", &mask); err != nil {
		return 0o777
	}
	return mask
}

func (w *writer) close() {
	w.forget(nil)
	unix.Close(w.top.fd)
	w.root.Close()
}

// forget closes all directories but the top and keep.
func (w *writer) forget(keep *openDirectory) {
	closed := map[*openDirectory]bool{w.top: true}
	for _, d := range w.known {
		if d != keep && !closed[d] {
			unix.Close(d.fd)
		}
		closed[d] = true
	}
	clear(w.known)
	w.known[""] = w.top
	if keep != nil {
		w.known[keep.path] = keep
	}
}

// trim closes directories when many are open.
func (w *writer) trim() {
	if len(w.known) > maxOpenDirs {
		w.forget(nil)
	}
}

// dir opens the directory at name, resolving symbolic links as if the layer were the root. With create, it creates
// missing directories.
func (w *writer) dir(name string, create bool) (*openDirectory, error) {
	if d := w.known[name]; d != nil {
		return d, nil
	}
	at := w.top
	rest := strings.Split(name, "/")
	for links := 0; len(rest) > 0; {
		step := rest[0]
		rest = rest[1:]
		var err error
		switch step {
		case "", ".":
			continue
		case "..":
			if at, err = w.dir(parentOf(at.path), false); err != nil {
				return nil, err
			}
			continue
		}
		next, target, err := w.step(at, step, create)
		if err != nil {
			return nil, err
		}
		if next != nil {
			at = next
			continue
		}
		links++
		if links > maxLinks {
			return nil, fmt.Errorf("%s: %w", name, unix.ELOOP)
		}
		if path.IsAbs(target) {
			at = w.top
		}
		rest = append(strings.Split(target, "/"), rest...)
	}
	w.known[name] = at
	return at, nil
}

// step opens the directory base in d. If base is a symbolic link, it returns the link's target instead.
func (w *writer) step(d *openDirectory, base string, create bool) (next *openDirectory, target string, err error) {
	name := join(d.path, base)
	if k := w.known[name]; k != nil && k.path == name {
		return k, "", nil
	}
	fd, err := openDir(d.fd, base)
	if errors.Is(err, unix.ENOENT) && create {
		if err = unix.Mkdirat(d.fd, base, newDirMode); err == nil {
			w.implied[name] = true
			fd, err = openDir(d.fd, base)
		}
	}
	if errors.Is(err, unix.ENOTDIR) || errors.Is(err, unix.ELOOP) {
		if target, err := readlink(d.fd, base); err == nil {
			return nil, target, nil
		}
		if !create || !isWhiteout(d.fd, base) {
			return nil, "", fmt.Errorf("%s is a file, and a directory elsewhere in the layer: %w", name, unix.ENOTDIR)
		}
		if err = w.replaceByDir(d, base); err == nil {
			w.implied[name] = true
			fd, err = openDir(d.fd, base)
		}
	}
	if err != nil {
		return nil, "", err
	}
	next = &openDirectory{fd, name}
	w.known[name] = next
	return next, "", nil
}

func openDir(fd int, base string) (int, error) {
	return unix.Openat(fd, base, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
}

func readlink(fd int, base string) (string, error) {
	buf := make([]byte, maxNameBytes)
	n, err := unix.Readlinkat(fd, base, buf)
	if err != nil {
		return "", err
	}
	return string(buf[:n]), nil
}

func isWhiteout(fd int, base string) bool {
	var st unix.Stat_t
	err := unix.Fstatat(fd, base, &st, unix.AT_SYMLINK_NOFOLLOW)
	return err == nil && st.Mode&unix.S_IFMT == unix.S_IFCHR && st.Rdev == 0
}

func join(dir, base string) string {
	if dir == "" {
		return base
	}
	return dir + "/" + base
}

func parentOf(name string) string {
	i := strings.LastIndexByte(name, '/')
	return name[:max(i, 0)]
}

// procPath names base in an open directory, for calls that take no descriptor.
func procPath(fd int, base string) string { return fmt.Sprintf("/proc/self/fd/%d/%s", fd, base) }
