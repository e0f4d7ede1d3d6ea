package exec

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/opencontainers/runc/libcontainer/configs"

	"github.com/steppe-project/steppe/internal/subpath"
)

// maxLinks bounds the symbolic links followed for one path, as the kernel does.
const maxLinks = 40

// view resolves paths in a container's future file system from the host, before the container exists.
type view struct {
	root   string // the task's directory
	mounts []*configs.Mount
}

// stat resolves a path as the task would. known is false for paths that exist only in the running container (/dev,
// /proc, /sys). info is nil if the path does not exist.
func (v *view) stat(path string) (info fs.FileInfo, known bool) {
	done := "/"
	left := path
	for links := 0; left != ""; {
		var part string
		part, left, _ = strings.Cut(strings.TrimPrefix(left, "/"), "/")
		done = filepath.Join(done, part)
		host, ok := v.host(done)
		if !ok {
			return nil, false
		}
		fi, err := os.Lstat(host)
		if err != nil {
			return nil, true
		}
		info = fi
		if fi.Mode()&fs.ModeSymlink == 0 {
			continue
		}
		target, err := os.Readlink(host)
		links++
		if err != nil || links > maxLinks {
			return nil, true
		}
		if !filepath.IsAbs(target) {
			target = filepath.Join(filepath.Dir(done), target)
		}
		done = "/"
		left = target + "/" + left
	}
	return info, true
}

// host translates a container path to a host path. It returns false below a mount that is not a bind mount.
func (v *view) host(path string) (string, bool) {
	best := (*configs.Mount)(nil)
	for _, m := range v.mounts {
		inside := subpath.Within(path, m.Destination)
		if inside && (best == nil || len(m.Destination) >= len(best.Destination)) {
			best = m
		}
	}
	switch {
	case best == nil:
		return filepath.Join(v.root, path), true
	case !best.IsBind():
		return "", false
	}
	return filepath.Join(best.Source, strings.TrimPrefix(path, best.Destination)), true
}
