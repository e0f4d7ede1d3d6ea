package image

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/seq"
)

// record is the stored form of an image. It is immutable: a change replaces the record.
type record struct {
	Digest   string
	Manifest string `json:",omitempty"` // digest of this platform's manifest, if Digest refers to an index
	// Names maps each name to the time it was assigned. If two records have the same name, the later one wins.
	Names   map[string]time.Time `json:",omitempty"`
	Created time.Time
	Config  Config
	Layers  []layerRef // the lowest first
	Loaded  bool       `json:",omitempty"`
	// Boot holds the boot ID until the image's files are synced. A record with another boot's ID is discarded.
	Boot string `json:",omitempty"`
	audience
	// Signers are the signatures that this node has checked, as signedIn writes them.
	Signers []string `json:",omitempty"`
	// Repositories have given this node the image. Unlike a name, that stays true when a tag moves.
	Repositories []string `json:",omitempty"`

	use *use
}

// use is the mutable usage state of an image, which changes at every task start.
type use struct {
	last  time.Time
	saved time.Time // the persisted value of last, stored as the mtime of the record's file
	users map[string]bool
}

// layerRef is a layer of an image.
type layerRef struct {
	Key  string
	Size int64
}

// layer is a layer on disk.
type layer struct {
	size int64
	pins int // number of pulls that need the layer and have no image record yet
	last time.Time
	// repository is where this process fetched the layer from; empty if unknown.
	repository string
}

const recordSuffix = ".json"

func (s *Store) recordPath(digest string) string {
	return s.path("images", strings.TrimPrefix(digest, "sha256:")+recordSuffix)
}

// image converts a record to an Image. The caller holds s.mu.
func (s *Store) image(r *record) *Image {
	img := &Image{
		Digest: r.Digest, Manifest: r.Manifest, Names: sortedKeys(r.Names),
		Loaded: r.Loaded, Created: r.Created, LastUsed: r.use.last, Users: sortedKeys(r.use.users), Config: r.Config,
		Layers: make([]string, 0, len(r.Layers)), audience: r.audience, signers: r.Signers, repositories: r.Repositories,
	}
	seen := make(map[string]bool, len(r.Layers))
	for _, l := range slices.Backward(r.Layers) {
		if !seen[l.Key] { // overlayfs refuses duplicate directories; the upper copy hides the lower one anyway
			seen[l.Key] = true
			img.Size += l.Size
			img.Layers = append(img.Layers, s.layerPath(l.Key))
		}
	}
	return img
}

func sortedKeys[V any](m map[string]V) []string {
	out := slices.AppendSeq(make([]string, 0, len(m)), maps.Keys(m))
	slices.Sort(out)
	return out
}

// write writes v as JSON to path, atomically.
func (s *Store) write(path string, v any, durable bool) error {
	data, err := json.Marshal(v)
	if err != nil {
		return err
	}
	f, err := os.CreateTemp(s.tmp, "record-")
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	if err == nil && durable {
		err = f.Sync()
	}
	if err = joinErrors(err, f.Close()); err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		return joinErrors(err, os.Remove(f.Name()))
	}
	if !durable {
		return nil
	}
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	return joinErrors(dir.Sync(), dir.Close())
}

// add indexes a record in memory. The caller holds s.mu.
func (s *Store) add(r *record) {
	if r.use == nil {
		r.use = &use{users: map[string]bool{}}
	}
	s.images[r.Digest] = r
	s.names[r.Digest] = r.Digest
	if r.Manifest != "" && s.images[r.Manifest] == nil {
		s.names[r.Manifest] = r.Digest
	}
	for n, given := range r.Names {
		if other := s.images[s.names[n]]; other == nil || !other.Names[n].After(given) {
			s.names[n] = r.Digest
		}
	}
}

// loadImages reads the image records, and removes those whose layers are missing or may be incomplete.
func (s *Store) loadImages() error {
	entries, err := os.ReadDir(s.path("images"))
	if err != nil {
		return err
	}
	for _, e := range entries {
		path := s.path("images", e.Name())
		r, err := s.loadImage(path)
		if err != nil {
			s.o.Log.Warn("discarding an incomplete image", "file", path, "reason", err)
			if err := os.Remove(path); err != nil {
				return err
			}
			continue
		}
		s.add(r)
		if r.Boot != "" {
			s.syncInBackground(r.Digest)
		}
	}
	for _, r := range s.images { // drop names that now belong to a newer image
		maps.DeleteFunc(r.Names, func(n string, _ time.Time) bool { return s.names[n] != r.Digest })
	}
	return nil
}

func (s *Store) loadImage(path string) (*record, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	r := &record{}
	if err := json.Unmarshal(data, r); err != nil {
		return nil, err
	}
	if s.recordPath(r.Digest) != path || len(r.Layers) == 0 {
		return nil, errors.New("it is another image's record")
	}
	if r.Boot != "" && r.Boot != s.boot {
		return nil, errors.New("the machine went down before its files had reached the disk")
	}
	for _, l := range r.Layers {
		if s.layers[l.Key] != nil {
			continue
		}
		if _, err := os.Stat(s.layerPath(l.Key)); err != nil {
			return nil, err
		}
		s.layers[l.Key] = &layer{size: l.Size}
	}
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	r.use = &use{last: info.ModTime(), saved: info.ModTime(), users: map[string]bool{}}
	return r, nil
}

// syncInBackground syncs an image's files in the background and then marks its record as durable.
func (s *Store) syncInBackground(digest string) {
	s.background.Go(func() {
		err := s.sync()
		if err == nil {
			err = s.markSynced(digest)
		}
		if err != nil {
			s.o.Log.Warn("an image may not have reached the disk; it is pulled again if the machine goes down", "digest", digest, "error", err)
		}
	})
}

func (s *Store) sync() error {
	dir, err := os.Open(s.path("layers"))
	if err != nil {
		return err
	}
	defer dir.Close()
	return unix.Syncfs(int(dir.Fd()))
}

// markSynced marks an image's record as durable, after its files have been synced.
func (s *Store) markSynced(digest string) error {
	return s.amend(digest, func(r *record) (changed bool) {
		changed, r.Boot = r.Boot != "", ""
		return changed
	})
}

// amend lets edit change a copy of an image's record, and stores the copy if edit says so. It does nothing for an unknown image.
func (s *Store) amend(digest string, edit func(*record) (changed bool)) error {
	s.change.Lock()
	defer s.change.Unlock()
	s.mu.RLock()
	r := s.images[digest]
	s.mu.RUnlock()
	if r == nil {
		return nil
	}
	next := *r
	if !edit(&next) {
		return nil
	}
	return s.put(&next)
}

// put writes and indexes a record, replacing any earlier version. The caller holds s.change.
func (s *Store) put(r *record) error {
	path := s.recordPath(r.Digest)
	if err := s.write(path, r, r.Boot == ""); err != nil {
		return fmt.Errorf("image store: %w", err)
	}
	s.mu.Lock()
	s.add(r)
	last := r.use.last
	r.use.saved = last
	s.mu.Unlock()
	return os.Chtimes(path, last, last)
}

// record stores the record of an image whose layers are in place. It does nothing if the image already has one.
func (s *Store) record(r *record) error {
	s.change.Lock()
	defer s.change.Unlock()
	if s.has(r.Digest) {
		return nil
	}
	r.use = &use{last: time.Now(), users: map[string]bool{}}
	return s.put(r)
}

// name assigns names to a stored image and removes them from any other image.
func (s *Store) name(digest string, names []string) (*Image, error) {
	s.change.Lock()
	defer s.change.Unlock()
	for _, n := range names {
		s.mu.RLock()
		r, former := s.images[digest], s.images[s.names[n]]
		s.mu.RUnlock()
		if r == nil {
			return nil, fmt.Errorf("image %s was removed while it was pulled: %w", n, ErrNotFound)
		}
		if former == r {
			continue
		}
		next := *r
		next.Names = maps.Clone(r.Names)
		seq.Put(&next.Names, n, time.Now())
		if err := s.put(&next); err != nil {
			return nil, err
		}
		if former != nil {
			if err := s.unname(former, n); err != nil {
				return nil, err
			}
		}
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	r := s.images[digest]
	if r == nil {
		return nil, fmt.Errorf("image %s: %w", digest, ErrNotFound)
	}
	return s.image(r), nil
}

// markPulled clears the Loaded flag of an image that has now been pulled from a registry as well.
func (s *Store) markPulled(digest string) error {
	return s.amend(digest, func(r *record) (changed bool) {
		changed, r.Loaded = r.Loaded, false
		return changed
	})
}

// unname removes a name from an image. The caller holds s.change.
func (s *Store) unname(r *record, name string) error {
	next := *r
	next.Names = maps.Clone(r.Names)
	delete(next.Names, name)
	return s.put(&next)
}
