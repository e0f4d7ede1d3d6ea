package artifact

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/agent/client/allocdir"
	"github.com/steppe-project/steppe/drivers/shim/tasks"
	"github.com/steppe-project/steppe/model"
)

// install moves the downloaded file or directory at path from to the artifact's destination. Directories are merged.
func install(root *os.Root, task, from string, a *model.TaskArtifact) error {
	source, err := descend(root, path.Dir(from))
	if err != nil {
		return err
	}
	defer source.Close()
	if _, err := root.Readlink(from); err == nil {
		return errors.New("its subdirectory is a link")
	}
	if a.Chown {
		if err := giveToTask(root, task, from); err != nil {
			return err
		}
	}
	target, err := descend(root, path.Dir(a.RelativeDest))
	if err != nil {
		return err
	}
	defer target.Close()
	return merge(source, path.Base(from), target, task, a.RelativeDest)
}

// giveToTask changes the files' owner to that of local/. If the task's user is unknown, as with an image that may
// run as any user, it makes them world-writable instead, like local/ itself.
func giveToTask(root *os.Root, task, from string) error {
	local, err := root.Lstat(path.Join(task, allocdir.Local))
	if err != nil {
		return err
	}
	secrets, err := root.Lstat(path.Join(task, tasks.Secrets(path.Join(root.Name(), task))))
	if err != nil {
		return err
	}
	owner := local.Sys().(*syscall.Stat_t)
	return fs.WalkDir(root.FS(), from, func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.Type() == fs.ModeSymlink {
			return err
		}
		if info, err := d.Info(); err == nil && secrets.Mode()&0o002 != 0 {
			return root.Chmod(name, info.Mode().Perm()>>6*0o111)
		}
		return root.Lchown(name, int(owner.Uid), int(owner.Gid))
	})
}

// descend opens a directory, creating it if necessary. It follows no links, because other tasks of the group may
// be running.
func descend(root *os.Root, dir string) (*os.File, error) {
	at, err := root.Open(".")
	for name := range strings.SplitSeq(dir, "/") {
		if err != nil {
			break
		}
		parent := at
		made := unix.Mkdirat(int(parent.Fd()), name, 0o755) == nil
		if at, err = openDir(parent, name); err == nil && made {
			_ = at.Chmod(0o755) // override the umask
		}
		parent.Close()
	}
	return at, err
}

func openDir(parent *os.File, name string) (*os.File, error) {
	fd, err := unix.Openat(int(parent.Fd()), name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: name, Err: err}
	}
	return os.NewFile(uintptr(fd), name), nil
}

// merge moves the entry name of the directory source to dest, whose parent directory is target. Directories are
// merged recursively.
func merge(source *os.File, name string, target *os.File, task, dest string) error {
	if err := allocdir.Writable(task, dest); err != nil {
		return err
	}
	into, err := openDir(target, path.Base(dest))
	if err != nil {
		if err := unix.Renameat(int(source.Fd()), name, int(target.Fd()), path.Base(dest)); err != nil {
			return fmt.Errorf("cannot write %s: %w", dest, err)
		}
		return nil
	}
	defer into.Close()
	from, err := openDir(source, name)
	if errors.Is(err, unix.ENOTDIR) {
		return fmt.Errorf(`%s is a directory: with mode = "file" the destination names the file`, dest)
	}
	if err != nil {
		return err
	}
	defer from.Close()
	names, err := from.Readdirnames(0)
	for _, name := range names {
		if err == nil {
			err = merge(from, name, into, task, path.Join(dest, name))
		}
	}
	return err
}
