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

// Survey returns the folders with data in a writable layer. With only set, it counts just that folder or file, all of it, and by dataBytes.
// The container may be running, so what cannot be read is passed over.
func Survey(layer, only string) []apps.Folder {
	root, err := os.OpenRoot(layer)
	if err != nil {
		return nil
	}
	defer root.Close()
	s := &survey{root: root, folders: map[string]*apps.Folder{}, whole: only != ""}
	if isFile(root, only) {
		info, _ := root.Lstat("." + only)
		s.count(only, fs.FileInfoToDirEntry(info), only, s.folder(only))
	}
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
	if folder == "" && !apps.HoldsCode(dir) && !isFromImage(f) {
		folder = dir
		if isShard(path.Base(dir)) && !apps.HoldsCode(path.Dir(dir)) {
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
		s.folders[dir] = &apps.Folder{Path: dir, HoldsCode: apps.HoldsCode(dir)}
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

// isFromImage reports whether overlayfs has copied a directory up, as opposed to the container having made it.
func isFromImage(dir *os.File) bool {
	_, err := unix.Fgetxattr(int(dir.Fd()), "trusted.overlay.origin", nil)
	return err == nil
}
