package written

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/drivers/shim/tasks"
	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/model/apps"
)

// Container is what a task's container has written: its layer, and its anonymous volumes.
type Container struct {
	TaskDir string
	// Volumes are the sorted paths of the anonymous volumes that outlast it.
	Volumes []string
}

// volumeList is a file in a task's directory that has Container.Volumes.
const volumeList = tasks.AnonymousVolumes + ".json"

// LoadVolumes returns the paths that SaveVolumes has stored, if any.
func LoadVolumes(taskDir string) (paths []string) {
	_ = json.Unmarshal([]byte(durable.ReadText(filepath.Join(taskDir, volumeList))), &paths) // most containers have no such file
	return paths
}

// SaveVolumes stores the paths of the anonymous volumes for a later run of the agent.
func (c Container) SaveVolumes() error {
	data, err := json.Marshal(c.Volumes)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(c.TaskDir, volumeList), data, 0o600)
}

// SyncVolumes makes those paths outlast a power cut. A start waits for that only if it takes data over.
func (c Container) SyncVolumes() error {
	if len(c.Volumes) == 0 {
		return nil
	}
	list := filepath.Join(c.TaskDir, volumeList)
	return errors.Join(durable.Sync(list), durable.SyncDir(filepath.Dir(list)))
}

// Upper is where the container has its writable layer from its next start on.
func (c Container) Upper() string { return filepath.Join(c.TaskDir, tasks.KeptUpper) }

func (c Container) openImage() image {
	return openImage(durable.ReadText(filepath.Join(c.TaskDir, tasks.KeptLayer, tasks.ImageLayers)))
}

// Data returns the uploads and databases in the writable layer.
func (c Container) Data() []apps.Data {
	layers := c.openImage()
	defer layers.close()
	return slices.DeleteFunc(findData(tasks.WritableLayer(c.TaskDir), layers), func(d apps.Data) bool { return apps.IsAmong(d.Path, c.Volumes) })
}

// Survey fills in the Folders and Data of a layer.
func (c Container) Survey(l *apps.Layer) {
	l.Folders = slices.DeleteFunc(Survey(tasks.WritableLayer(c.TaskDir), ""), func(f apps.Folder) bool { return apps.IsAmong(f.Path, c.Volumes) })
	if len(l.Folders) > 0 {
		l.Data = c.Data()
	}
	if len(c.Volumes) == 0 {
		return
	}
	layers := c.openImage()
	defer layers.close()
	for _, at := range c.Volumes {
		if f, hasData := c.surveyVolume(at, layers); hasData {
			l.Folders = append(l.Folders, f)
		}
	}
}

// openVolume opens an anonymous volume, which an interrupted Gather may have moved already.
func (c Container) openVolume(at string) (*os.Root, error) {
	root, err := os.OpenRoot(tasks.AnonymousVolume(c.TaskDir, at))
	if !errors.Is(err, fs.ErrNotExist) {
		return root, err
	}
	layer, err := os.OpenRoot(tasks.WritableLayer(c.TaskDir))
	if err != nil {
		return nil, err
	}
	defer layer.Close()
	if !isDir(layer, at) {
		return nil, fs.ErrNotExist
	}
	return layer.OpenRoot("." + at)
}

// surveyVolume counts an anonymous volume. One that has only the image's own files has no data, so the next image's take their place.
func (c Container) surveyVolume(at string, layers image) (f apps.Folder, hasData bool) {
	root, err := c.openVolume(at)
	if err != nil {
		return f, false
	}
	defer root.Close()
	_ = fs.WalkDir(root.FS(), ".", func(name string, e fs.DirEntry, err error) error { // an error counts as data
		var info fs.FileInfo
		if err == nil {
			info, err = e.Info()
		}
		if hasData = err != nil || name != "." && !layers.hasSame(path.Join(at, name), info); hasData {
			return fs.SkipAll
		}
		return nil
	})
	s := &survey{root: root, folders: map[string]*apps.Folder{}}
	s.walk("/", at)
	f = *s.folder(at)
	f.Volume = true
	return f, hasData
}

// Gather moves the anonymous volumes among some folders to their paths in the layer, and returns the layer. The container has ended.
func (c Container) Gather(folders []apps.Folder) (layer string, err error) {
	if layer = tasks.WritableLayer(c.TaskDir); layer == "" {
		layer = c.Upper()
	}
	for _, f := range folders {
		from := tasks.AnonymousVolume(c.TaskDir, f.Path)
		if !f.Volume || !durable.Exists(from) {
			continue
		}
		if err := makeParents(layer, f.Path); err != nil {
			return "", err
		}
		if err := errors.Join(os.RemoveAll(layer+f.Path), os.Rename(from, layer+f.Path)); err != nil {
			return "", err
		}
	}
	return layer, nil
}

// makeParents makes real directories of those above a path in a layer. The container may have put links there.
func makeParents(layer, name string) error {
	dir := layer
	for part := range strings.SplitSeq(path.Dir(name), "/") {
		dir = filepath.Join(dir, part)
		if info, err := os.Lstat(dir); err == nil && info.IsDir() {
			continue
		}
		if err := errors.Join(os.RemoveAll(dir), os.MkdirAll(dir, 0o755)); err != nil {
			return err
		}
	}
	return nil
}
