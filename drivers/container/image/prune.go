package image

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/drivers/container/image/unpack"
	"github.com/steppe-project/steppe/internal/durable"
)

// Policy says which images Collect removes.
type Policy struct {
	// UnusedFor is how long an image is kept after its last use; 0 = three days.
	UnusedFor time.Duration
	// DiskPercent is the disk usage above which unused images are removed early; 0 = 85.
	DiskPercent int
}

const (
	defaultUnusedFor   = 3 * 24 * time.Hour
	defaultDiskPercent = 85
	collectEvery       = time.Minute
	// justPulled protects recent images even on a full disk, because their tasks may be about to start.
	justPulled = 10 * time.Minute
)

// Prune removes unused images: those with the given names or digests, or the whole cache if names is empty. Images used within
// unusedFor are kept. An image with several names loses only the given name. freed is the size of the removed
// layers.
func (s *Store) Prune(names []string, unusedFor time.Duration) (removed []*Image, freed int64, err error) {
	removed, err = s.prune(names, unusedFor)
	if err != nil && len(removed) == 0 {
		return nil, 0, err
	}
	freed, sweepErr := s.sweep(unusedFor)
	return removed, freed, joinErrors(err, sweepErr)
}

// prune removes image records. sweep removes their layers later.
func (s *Store) prune(names []string, unusedFor time.Duration) (removed []*Image, err error) {
	s.change.Lock()
	defer s.change.Unlock()
	var chosen []*Image
	if len(names) == 0 {
		if chosen, err = s.disposable(); err != nil {
			return nil, err
		}
	}
	for _, n := range names {
		img, err := s.toRemove(n)
		if err != nil {
			return nil, err
		}
		if img != nil && !slices.ContainsFunc(chosen, func(i *Image) bool { return i.Digest == img.Digest }) {
			chosen = append(chosen, img)
		}
	}
	before := time.Now().Add(-unusedFor)
	for _, img := range chosen {
		if unusedFor > 0 && img.LastUsed.After(before) {
			continue
		}
		gone, err := s.drop(img.Digest)
		if err != nil {
			return removed, err
		}
		if gone {
			removed = append(removed, img)
		}
	}
	return removed, nil
}

// toRemove returns the image to remove for a name. If the image has other names too, it removes only this name and
// returns nil. The caller holds s.change.
func (s *Store) toRemove(name string) (*Image, error) {
	img, err := s.Find(name)
	if err != nil {
		return nil, err
	}
	if n, err := ParseName(name); err == nil && len(img.Names) > 1 && slices.Contains(img.Names, n.String()) {
		s.mu.RLock()
		r := s.images[img.Digest]
		s.mu.RUnlock()
		return nil, s.unname(r, n.String())
	}
	if len(img.Users) > 0 {
		return nil, fmt.Errorf("image %s is used by %s", name, strings.Join(img.Users, ", "))
	}
	return img, nil
}

// drop removes an image's record, unless a task has begun to use it meanwhile. The caller holds s.change.
func (s *Store) drop(digest string) (bool, error) {
	s.mu.Lock()
	r := s.images[digest]
	if r == nil || len(r.use.users) > 0 {
		s.mu.Unlock()
		return false, nil
	}
	delete(s.images, digest)
	maps.DeleteFunc(s.names, func(_, d string) bool { return d == digest })
	for _, other := range s.images { // point freed manifest digests at other images that have the same manifest
		if other.Manifest != "" && s.names[other.Manifest] == "" {
			s.names[other.Manifest] = other.Digest
		}
	}
	s.mu.Unlock()
	if err := joinErrors(durable.Remove(s.recordPath(digest)), durable.Remove(cachedMark(s.o.Dir, digest))); err != nil {
		return true, fmt.Errorf("image store: %w", err)
	}
	return true, nil
}

// sweep removes layers that no image or pull needs, except those fetched within unusedFor.
func (s *Store) sweep(unusedFor time.Duration) (freed int64, err error) {
	before := time.Now().Add(-unusedFor)
	var gone []string
	s.mu.Lock()
	needed := map[string]bool{}
	for _, r := range s.images {
		for _, l := range r.Layers {
			needed[l.Key] = true
		}
	}
	for key, l := range s.layers {
		if needed[key] || l.pins > 0 || unusedFor > 0 && l.last.After(before) {
			continue
		}
		// Rename now and delete outside the lock, because deleting many files is slow.
		aside := s.tmp + "/gone-" + key
		if err = os.Rename(s.path("layers", key), aside); err != nil && !errors.Is(err, fs.ErrNotExist) {
			break
		}
		delete(s.layers, key)
		freed += l.size
		gone = append(gone, aside)
	}
	s.mu.Unlock()
	for _, dir := range gone {
		err = joinErrors(err, unpack.Remove(dir))
	}
	if err != nil {
		return freed, fmt.Errorf("image store: %w", err)
	}
	return freed, nil
}

// Collect removes images by a policy, until ctx ends.
func (s *Store) Collect(ctx context.Context, p Policy) error {
	if p.UnusedFor <= 0 {
		p.UnusedFor = defaultUnusedFor
	}
	if p.DiskPercent <= 0 {
		p.DiskPercent = defaultDiskPercent
	}
	tick := time.NewTicker(collectEvery)
	defer tick.Stop()
	for {
		if err := s.collect(p); err != nil {
			s.o.Log.Warn("unused images could not be removed", "error", err)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// collect applies the policy once.
func (s *Store) collect(p Policy) error {
	removed, freed, err := s.Prune(nil, p.UnusedFor)
	for err == nil {
		var d disk
		if d, err = s.budget.disk(); err != nil || d.used*100 <= int64(p.DiskPercent)*(d.used+d.free) {
			break
		}
		oldest := s.oldest()
		if oldest == nil {
			break
		}
		var more []*Image
		var bytes int64
		more, bytes, err = s.Prune([]string{oldest.Digest}, justPulled)
		if len(more) == 0 {
			break
		}
		removed = append(removed, more...)
		freed = freed + bytes
	}
	if len(removed) > 0 {
		s.o.Log.Info("removed unused images", "count", len(removed), "freed", megabytes(freed))
	}
	return err
}

// oldest returns the least recently used image of the cache, or nil.
func (s *Store) oldest() *Image {
	list, err := s.disposable()
	if err != nil || len(list) == 0 {
		return nil
	}
	return slices.MinFunc(list, func(a, b *Image) int { return a.LastUsed.Compare(b.LastUsed) })
}
