// Package host is the storage provider whose volumes are directories of the machine.
//
// A volume is the directory DIR/ID/data. The machine's users cannot enter DIR/ID, so the volume itself can safely be writable
// by any user that a task runs as.
//
//	serve.Storage(host.New(dir))
package host

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/storage/btrfs"
	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/plugins"
)

// Provider implements plugins.Storage.
type Provider struct{ dir string }

// New returns a provider that keeps volumes in dir.
func New(dir string) *Provider { return &Provider{dir} }

// PluginInfo implements plugins.Base.
func (*Provider) PluginInfo(context.Context) (*plugins.Info, error) {
	return &plugins.Info{Name: "host", Type: plugins.TypeStorage, Version: "0.1.0", APIVersions: []string{plugins.StorageVersion}}, nil
}

// ConfigSchema implements plugins.Base.
func (*Provider) ConfigSchema(context.Context) (*plugins.Spec, error) { return nil, nil }

// SetConfig implements plugins.Base.
func (*Provider) SetConfig(context.Context, *plugins.Config) error { return nil }

func (p *Provider) volumeDir(id string) (string, error) {
	if id == "" || strings.ContainsAny(id, "/.") {
		return "", fmt.Errorf("%q is not the id of a volume", id)
	}
	return filepath.Join(p.dir, id), nil
}

// defaultMode makes a new volume writable for any user that a task may run as.
const defaultMode = 0o777

// settings holds a volume's parameters. A value of -1 leaves that attribute unchanged.
type settings struct{ mode, uid, gid int }

func parse(parameters map[string]string) (settings, error) {
	s := settings{-1, -1, -1}
	for key, text := range parameters {
		into := &s.uid
		base := 10
		bits := 31
		form := "a number"
		switch key {
		case "uid":
		case "gid":
			into = &s.gid
		case "mode":
			into = &s.mode
			base = 8
			bits = 12
			form = `octal, such as "0750"`
		default:
			return s, fmt.Errorf("unknown parameter %q: there are mode, uid and gid", key)
		}
		n, err := strconv.ParseUint(text, base, bits)
		if err != nil {
			return s, fmt.Errorf("parameter %s must be %s, not %q", key, form, text)
		}
		*into = int(n)
	}
	return s, nil
}

func (s settings) apply(path string) error {
	if err := os.Chown(path, s.uid, s.gid); err != nil || s.mode < 0 {
		return err
	}
	return os.NewSyscallError("chmod", unix.Chmod(path, uint32(s.mode)))
}

// SetParameters gives the directory of a volume that was made elsewhere the owner and mode in its parameters.
func SetParameters(path string, parameters map[string]string, isNew bool) error {
	s, err := parse(parameters)
	if err != nil {
		return err
	}
	if isNew && s.mode < 0 {
		s.mode = defaultMode
	}
	return s.apply(path)
}

// CreateVolume implements plugins.Storage. A new directory appears atomically, with its owner and mode already
// set.
func (p *Provider) CreateVolume(_ context.Context, id string, parameters map[string]string) (string, error) {
	home, err := p.volumeDir(id)
	if err != nil {
		return "", err
	}
	s, err := parse(parameters)
	if err != nil {
		return "", err
	}
	data, draft := filepath.Join(home, "data"), filepath.Join(home, "new")
	if _, err := os.Stat(data); err == nil {
		return data, s.apply(data)
	}
	if s.mode < 0 {
		s.mode = defaultMode
	}
	if err := os.MkdirAll(p.dir, 0o711); err != nil {
		return "", err
	}
	if err := os.MkdirAll(draft, 0o700); err != nil {
		return "", err
	}
	if err := s.apply(draft); err != nil {
		return "", err
	}
	return data, errors.Join(os.Rename(draft, data), durable.Sync(home), durable.Sync(p.dir), durable.Sync(filepath.Dir(p.dir)))
}

// DeleteVolume implements plugins.Storage. It refuses to delete a volume that contains a mount point, except the mount of the
// volume's own btrfs image.
func (p *Provider) DeleteVolume(_ context.Context, id string) error {
	home, err := p.volumeDir(id)
	if err != nil {
		return err
	}
	return btrfs.Image(home).Remove()
}
