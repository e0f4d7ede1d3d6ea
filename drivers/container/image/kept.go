package image

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/internal/durable"
)

// The agent and the driver are separate processes, and the driver is not always running. So the agent uses files to tell the
// driver which images must not be garbage collected.

const (
	cachedDir   = "cached"
	standbyFile = "standby"
	// standbyLasts is when a list of standby images expires unless it is renewed, for example because the standby was dropped
	// while this node was offline.
	standbyLasts = 30 * 24 * time.Hour
)

func cachedMark(dir, digest string) string { return filepath.Join(dir, cachedDir, fileOf(digest)) }

// MarkCached lets the Store garbage collect a loaded image like a pulled one, because other nodes keep copies. It does nothing
// for an image that this node holds for the cluster, or has not unpacked.
func (h *Holder) MarkCached(digest string) error {
	if _, err := os.Stat(filepath.Join(h.dir, "images", fileOf(digest)+recordSuffix)); err != nil || h.Holds(digest) {
		return nil
	}
	if err := os.MkdirAll(filepath.Join(h.dir, cachedDir), 0o700); err != nil {
		return err
	}
	return os.WriteFile(cachedMark(h.dir, digest), nil, 0o600)
}

// SetStandby replaces the list of images that the Store must keep because jobs would need them if their volumes failed over to this node.
func (h *Holder) SetStandby(digests []string) error {
	path := filepath.Join(h.dir, standbyFile)
	if len(digests) == 0 {
		return durable.Remove(path)
	}
	return durable.WriteFile(path, []byte(strings.Join(digests, "\n")), 0o600)
}

func (s *Store) standby() []string {
	info, err := os.Stat(s.path(standbyFile))
	if err != nil || time.Since(info.ModTime()) > standbyLasts {
		return nil
	}
	text, err := os.ReadFile(s.path(standbyFile))
	if err != nil {
		s.o.Log.Warn("cannot read which images standbys need", "error", err)
	}
	return strings.Fields(string(text))
}

// disposable returns the images that may be removed automatically. An image that an operator loaded may be the only copy, so it
// is kept unless the agent has marked it as cached.
func (s *Store) disposable() ([]*Image, error) {
	all, err := s.List()
	standby := s.standby()
	return slices.DeleteFunc(all, func(i *Image) bool {
		if len(i.Users) > 0 || slices.Contains(standby, i.Digest) {
			return true
		}
		if !i.Loaded || i.audience.Access == restricted { // removable: it can be pulled again, or its task reloads it at each start
			return false
		}
		_, err := os.Stat(cachedMark(s.o.Dir, i.Digest))
		return err != nil
	}), err
}
