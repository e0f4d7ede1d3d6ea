package written

import (
	"io/fs"
	"os"
	"path"
	"strings"
)

// image is the layers of a container's image, the topmost first. It is nil if they are unknown.
type image []*os.Root

func openImage(list string) (layers image) {
	for dir := range strings.Lines(list) {
		root, err := os.OpenRoot(strings.TrimSuffix(dir, "\n"))
		if err != nil {
			layers.close()
			return nil
		}
		layers = append(layers, root)
	}
	return layers
}

func (i image) close() {
	for _, layer := range i {
		layer.Close()
	}
}

// hasSame reports whether a file is the image's own, as it was copied into a new volume.
func (i image) hasSame(name string, file fs.FileInfo) bool {
	for _, layer := range i {
		if own, err := layer.Lstat("." + name); err == nil {
			isDir := own.IsDir() && file.IsDir()
			return isDir || own.Size() == file.Size() && own.ModTime().Equal(file.ModTime())
		}
	}
	return false
}

// anyFile reports whether the image has a file below a directory that matches.
func (i image) anyFile(dir string, match func(name string) bool) bool {
	for _, layer := range i {
		if anyFile(layer, dir, match) {
			return true
		}
	}
	return false
}

// anyFile reports whether a tree has a file below a directory that matches, and is not temporary. It gives up after maxEntries.
func anyFile(root *os.Root, dir string, match func(name string) bool) (found bool) {
	seen := 0
	_ = fs.WalkDir(root.FS(), strings.TrimPrefix(dir, "/"), func(name string, e fs.DirEntry, err error) error { // what cannot be read has no files
		name = path.Join("/", name)
		seen++
		switch {
		case err != nil:
		case seen > maxEntries:
			return fs.SkipAll
		case e.IsDir() && isTemporary(name):
			return fs.SkipDir
		case e.Type().IsRegular() && match(name):
			found = true
			return fs.SkipAll
		}
		return nil
	})
	return found
}
