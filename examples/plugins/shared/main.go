// Command shared is an example of a storage plugin whose volumes follow their jobs. Each volume is a directory of a
// file system that all nodes have mounted at the same place, such as CephFS or GlusterFS.
//
//	plugin "shared" {
//	  config { root = "/mnt/cluster" }
//	}
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/moby/sys/mountinfo"
	"github.com/tinylib/msgp/msgp"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/plugins"
	"github.com/steppe-project/steppe/plugins/serve"
)

func main() { serve.Storage(new(shared)) }

type shared struct{ root string }

func (*shared) PluginInfo(context.Context) (*plugins.Info, error) {
	return &plugins.Info{Type: plugins.TypeStorage, Name: "shared", Version: "0.1.0", APIVersions: []string{plugins.StorageVersion}}, nil
}

func (*shared) ConfigSchema(context.Context) (*plugins.Spec, error) {
	return &plugins.Spec{Object: map[string]*plugins.Spec{"root": plugins.Attr("root", "string", true)}}, nil
}

func (s *shared) SetConfig(_ context.Context, c *plugins.Config) error {
	config, _, err := msgp.ReadMapStrIntfBytes(c.Msgpack, nil)
	if err != nil {
		return err
	}
	s.root, _ = config["root"].(string)
	if !filepath.IsAbs(s.root) {
		return fmt.Errorf("root = %q is not an absolute path", s.root)
	}
	return nil
}

// path returns a volume's directory. It validates the id, which users can choose in the volume's specification.
func (s *shared) path(id string) (string, error) {
	if id == "" || id[0] == '.' || strings.Contains(id, "/") {
		return "", fmt.Errorf("%q is not the id of a volume", id)
	}
	return filepath.Join(s.root, id), nil
}

// CreateVolume creates a volume, and returns the name that identifies it in later calls.
func (s *shared) CreateVolume(_ context.Context, id string, parameters map[string]string) (string, error) {
	if len(parameters) > 0 {
		return "", errors.New("it takes no parameters")
	}
	path, err := s.path(id)
	if err != nil {
		return "", err
	}
	return id, os.MkdirAll(path, 0o755)
}

func (s *shared) DeleteVolume(_ context.Context, id string) error {
	path, err := s.path(id)
	if err != nil {
		return err
	}
	return os.RemoveAll(path)
}

// MountVolume mounts a volume. It is idempotent, and finishes the work of an interrupted earlier call.
func (s *shared) MountVolume(_ context.Context, v *plugins.SharedVolume, target string) error {
	if v.FSType != "" || len(v.MountFlags) > 0 {
		return errors.New("it takes no mount options")
	}
	path, err := s.path(v.ID)
	if err != nil {
		return err
	}
	mounted, err := mountinfo.Mounted(target)
	if err == nil && !mounted {
		err = unix.Mount(path, target, "", unix.MS_BIND, "")
	}
	if err != nil {
		return fmt.Errorf("mounting %s: %w", path, err)
	}
	flags := uintptr(unix.MS_REMOUNT | unix.MS_BIND | unix.MS_NOSUID | unix.MS_NODEV)
	if v.ReadOnly {
		flags |= unix.MS_RDONLY
	}
	return unix.Mount("", target, "", flags, "")
}

// UnmountVolume succeeds if nothing is mounted at target.
func (*shared) UnmountVolume(_ context.Context, _, target string) error {
	err := unix.Unmount(target, unix.UMOUNT_NOFOLLOW)
	if errors.Is(err, unix.EINVAL) || errors.Is(err, unix.ENOENT) {
		return nil
	}
	return err
}
