package written

import (
	"cmp"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/subpath"
	"github.com/steppe-project/steppe/model/apps"
)

// Somebody waits for a survey, so it counts only so far.
const (
	maxFolders     = 20
	maxFolderFiles = 1000
	maxEntries     = 20_000
	maxDepth       = 100
)

var (
	temporaryPaths = []string{"/dev", "/proc", "/run", "/sys", "/tmp", "/var/cache", "/var/lib/apt", "/var/lib/nginx", "/var/lock", "/var/run", "/var/tmp"}
	cacheEndings   = []string{
		"/.cache", "/.npm", "/__pycache__", "/node_modules", "/.next/cache", "/bootstrap/cache", "/storage/framework/cache",
		"/storage/framework/views", "/tmp/cache", "/tmp/pids", "/tmp/sockets",
	}
	// incidentalPaths have what images write by themselves at every start.
	incidentalPaths = []string{"/etc/nginx", "/etc/ssl", "/var/log"}
)

// isTemporary reports whether a path in a container is that of a temporary file or a known cache, which is not kept.
func isTemporary(name string) bool {
	return slices.Contains(temporaryPaths, name) || slices.ContainsFunc(cacheEndings, func(end string) bool { return strings.HasSuffix(name, end) })
}

// isIncidental reports whether a path is kept with the other files, but is no reason to keep a layer or to tell its owner.
func isIncidental(name string) bool {
	return slices.Contains(incidentalPaths, name) || slices.Contains([]string{".log", ".pid", ".pyc"}, path.Ext(name))
}

// Survey returns the folders with data in a writable layer. With only set, it counts just that folder, all of it, and by dataBytes.
// The container may be running, so what cannot be read is passed over.
func Survey(layer, only string) []apps.Folder {
	root, err := os.OpenRoot(layer)
	if err != nil {
		return nil
	}
	defer root.Close()
	s := &survey{root: root, folders: map[string]*apps.Folder{}, whole: only != ""}
	s.walk(cmp.Or(only, "/"), only)
	return s.result()
}

type survey struct {
	root    *os.Root
	folders map[string]*apps.Folder
	whole   bool
	entries int
}

// walk counts the files in dir for a folder. That is "" while dir and all above it come from the image.
func (s *survey) walk(dir, folder string) {
	f, err := s.root.OpenFile("."+dir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW, 0)
	if err != nil {
		return
	}
	defer f.Close()
	if folder == "" && !holdsCode(dir) && !isFromImage(f) {
		folder = dir
		if isShard(path.Base(dir)) && !holdsCode(path.Dir(dir)) {
			folder = path.Dir(dir)
		}
	}
	counted := s.folder(cmp.Or(folder, dir))
	for {
		entries, err := f.ReadDir(256)
		for _, e := range entries {
			s.entries++
			if !s.whole && (s.entries > maxEntries || counted.Files >= maxFolderFiles) {
				counted.More = true
				return
			}
			s.count(path.Join(dir, e.Name()), e, folder, counted)
		}
		if err != nil {
			return
		}
	}
}

func (s *survey) count(name string, e fs.DirEntry, folder string, counted *apps.Folder) {
	if isTemporary(name) || !s.whole && isIncidental(name) {
		return
	}
	if e.IsDir() && strings.Count(name, "/") > maxDepth {
		counted.More = true
		return
	}
	if e.IsDir() {
		s.walk(name, folder)
		return
	}
	// The runtime leaves an empty file at each mount point.
	info, err := e.Info()
	if err != nil || !info.Mode().IsRegular() || info.Size() == 0 && !s.whole {
		return
	}
	size := info.Size()
	if s.whole {
		size = dataBytes(s.root, name, size)
	}
	counted.Files++
	counted.Bytes += size
	counted.ChangeTime = max(counted.ChangeTime, info.ModTime().UnixNano())
}

func (s *survey) folder(dir string) *apps.Folder {
	if s.folders[dir] == nil {
		s.folders[dir] = &apps.Folder{Path: dir, HoldsCode: holdsCode(dir)}
	}
	return s.folders[dir]
}

// result counts each folder with the highest one above it that could become a volume.
func (s *survey) result() (list []apps.Folder) {
	for _, f := range s.folders {
		if f.Files > 0 || f.More {
			list = append(list, *f)
		}
	}
	slices.SortFunc(list, func(a, b apps.Folder) int { return len(a.Path) - len(b.Path) })
	var merged []apps.Folder
	for _, f := range list {
		i := slices.IndexFunc(merged, func(above apps.Folder) bool { return !above.HoldsCode && subpath.Below(f.Path, above.Path) })
		if i < 0 {
			merged = append(merged, f)
			continue
		}
		above := &merged[i]
		above.Files += f.Files
		above.Bytes += f.Bytes
		above.More = above.More || f.More
	}
	slices.SortFunc(merged, func(a, b apps.Folder) int {
		return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), strings.Compare(a.Path, b.Path))
	})
	return merged[:min(len(merged), maxFolders)]
}

// holdsCode reports whether images usually have their program in or below a directory, so that a volume there would hide it.
func holdsCode(dir string) bool {
	usual := []string{"/", "/code", "/etc", "/home", "/opt", "/srv", "/usr", "/var", "/var/lib", "/var/www", "/var/www/html", "/workspace"}
	return path.Base(dir) == "app" || slices.Contains(usual, dir)
}

// isFromImage reports whether overlayfs has copied a directory up, as opposed to the container having made it.
func isFromImage(dir *os.File) bool {
	_, err := unix.Fgetxattr(int(dir.Fd()), "trusted.overlay.origin", nil)
	return err == nil
}

// isShard reports whether a directory's name is a number or part of a hash, as in uploads/2027 or storage/3f.
func isShard(name string) bool {
	return strings.Trim(name, "0123456789") == "" || len(name) == 2 && name != "db"
}
