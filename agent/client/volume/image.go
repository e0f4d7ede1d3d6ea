package volume

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/steppe-project/steppe/drivers/storage/btrfs"
	"github.com/steppe-project/steppe/drivers/storage/host"
	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/copies"
)

// AnnounceImages adds the node attribute that advertises support for size-limited volumes, which are disk images.
func AnnounceImages(attrs map[string]string) {
	if btrfs.Supported() == nil {
		attrs[copies.AttrImages] = "true"
	}
}

// homeOf returns the directory that Steppe keeps for the volume whose data is at hostPath, or "" if the operator chose that path.
func homeOf(id, hostPath string) string {
	home := filepath.Dir(hostPath)
	if outer := filepath.Dir(home); btrfs.Image(outer).Data() == hostPath {
		home = outer
	}
	if filepath.Base(home) != id {
		return ""
	}
	return home
}

// CreateImage creates or grows the disk image of a size-limited volume in dir, and returns the path of its data.
func CreateImage(ctx context.Context, dir string, v *model.HostVolume) (string, error) {
	path := v.PathIn(dir)
	if err := openImage(ctx, v.ID, path, v.SizeMB, true, v.Parameters); err != nil {
		return "", err
	}
	return path, host.SetParameters(path, v.Parameters, false)
}

// OpenImage mounts the disk image of a size-limited volume, if the image exists on this node.
func OpenImage(ctx context.Context, v *model.HostVolume) error {
	return openImage(ctx, v.ID, v.HostPath, v.SizeMB, false, nil)
}

// openImage mounts the disk image of the volume at hostPath, and raises its size limit to sizeMB. It does nothing if sizeMB is
// 0. A missing image is created only if create is set.
func openImage(ctx context.Context, id, hostPath string, sizeMB int, create bool, parameters map[string]string) error {
	if sizeMB == 0 {
		return nil
	}
	home := holder{homeOf(id, hostPath), sizeMB}
	if !isID(id) || home.data() != hostPath {
		return fmt.Errorf("%s is not the path of a volume with a size", hostPath)
	}
	if create {
		if err := durable.MkdirAll(filepath.Dir(home.dir), 0o711); err != nil {
			return err
		}
		prepare := func(data string) error { return host.SetParameters(data, parameters, true) }
		if err := home.image().Create(ctx, sizeMB, prepare); err != nil {
			return err
		}
	}
	return serve(ctx, home)
}

// CheckSize fails if the disk has no room for a volume's image to grow to the volume's size.
func CheckSize(v *model.HostVolume) error {
	if home := homeOf(v.ID, v.HostPath); home != "" {
		return btrfs.Image(home).CheckRoom(v.SizeMB)
	}
	return nil
}

// Grow gives the volumes of a running allocation the sizes of its claims.
func Grow(ctx context.Context, claims []*model.VolumeClaim) error {
	for _, c := range claims {
		if c.IsCSI() {
			continue
		}
		if err := openImage(ctx, c.ID, c.HostPath, c.SizeMB, false, nil); err != nil {
			return fmt.Errorf("volume %q: %w", c.Name, err)
		}
	}
	return nil
}

// unlessOnlyGrowth drops the error of an image that is mounted, and only had no room to grow. Its data must stay within reach.
func unlessOnlyGrowth(err error) error {
	if errors.Is(err, btrfs.ErrCannotGrow) {
		return nil
	}
	return err
}
