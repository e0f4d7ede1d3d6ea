// Command dirs is an example of a storage plugin. Each volume is a directory below a root that the agent's
// configuration names, such as a second disk.
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/tinylib/msgp/msgp"

	"github.com/steppe-project/steppe/plugins"
	"github.com/steppe-project/steppe/plugins/serve"
)

func main() { serve.Storage(new(dirs)) }

type dirs struct {
	Root string `json:"root"`
}

// PluginInfo returns the plugin's name, which volumes specify as their plugin_id.
func (*dirs) PluginInfo(context.Context) (*plugins.Info, error) {
	return &plugins.Info{Type: plugins.TypeStorage, Name: "dirs", Version: "0.1.0", APIVersions: []string{plugins.StorageVersion}}, nil
}

// ConfigSchema describes the config block in the agent's configuration.
func (*dirs) ConfigSchema(context.Context) (*plugins.Spec, error) {
	return &plugins.Spec{Object: map[string]*plugins.Spec{"root": plugins.Attr("root", "string", true)}}, nil
}

// SetConfig receives the plugin's config block, which the agent has checked against the schema.
func (d *dirs) SetConfig(_ context.Context, c *plugins.Config) error {
	var text bytes.Buffer
	if _, err := msgp.UnmarshalAsJSON(&text, c.Msgpack); err != nil {
		return err
	}
	if err := json.Unmarshal(text.Bytes(), d); err != nil {
		return err
	}
	if !filepath.IsAbs(d.Root) {
		return fmt.Errorf("root = %q is not an absolute path", d.Root)
	}
	return nil
}

func (d *dirs) path(id string) (string, error) {
	if id == "" || strings.ContainsAny(id, "/.") {
		return "", fmt.Errorf("%q is not the id of a volume", id)
	}
	return filepath.Join(d.Root, id), nil
}

// CreateVolume creates a volume's directory. If it already exists, its data is kept.
func (d *dirs) CreateVolume(_ context.Context, id string, parameters map[string]string) (string, error) {
	if len(parameters) > 0 {
		return "", errors.New("it takes no parameters")
	}
	path, err := d.path(id)
	if err != nil {
		return "", err
	}
	return path, os.MkdirAll(path, 0o755)
}

// DeleteVolume deletes a volume. It also succeeds if the volume is already gone.
func (d *dirs) DeleteVolume(_ context.Context, id string) error {
	path, err := d.path(id)
	if err != nil {
		return err
	}
	return os.RemoveAll(path)
}
