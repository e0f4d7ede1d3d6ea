package volume

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
)

// Launcher starts a storage plugin from the plugin directory for one use, and stops it afterwards.
type Launcher func(ctx context.Context, use func(context.Context, plugins.Storage) error) error

// External holds the storage plugins of the plugin directory, by the name that volumes give as plugin_id.
type External map[string]Launcher

// Announce adds the node attributes that name the plugins.
func (e External) Announce(attrs map[string]string) {
	for name := range e {
		attrs[model.AttrStoragePlugin+name] = "1"
	}
}

func (e External) use(ctx context.Context, name string, use func(context.Context, plugins.Storage) error) error {
	launch := e[name]
	if launch == nil {
		return fmt.Errorf("the node has no storage plugin %q: put it into plugin_dir, and name it in a plugin block", name)
	}
	return launch(ctx, use)
}

// Create has a volume's plugin make its directory, and returns the path.
func (e External) Create(ctx context.Context, v *model.HostVolume) (path string, err error) {
	err = e.use(ctx, v.PluginID, func(ctx context.Context, s plugins.Storage) error {
		if path, err = s.CreateVolume(ctx, v.ID, v.Parameters); err != nil {
			return err
		}
		if info, err := os.Stat(path); err != nil || !info.IsDir() || !filepath.IsAbs(path) {
			return fmt.Errorf("it returned %q, which is not the absolute path of a directory", path)
		}
		return nil
	})
	return filepath.Clean(path), err
}

// Delete has a volume's plugin remove it.
func (e External) Delete(ctx context.Context, v *model.HostVolume) error {
	return e.use(ctx, v.PluginID, func(ctx context.Context, s plugins.Storage) error { return s.DeleteVolume(ctx, v.ID) })
}
