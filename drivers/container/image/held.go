package image

import (
	"archive/tar"
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"github.com/steppe-project/steppe/internal/durable"
)

const (
	heldDir    = "held"
	stagingDir = "staging"
)

// Holder keeps the original blobs of the images that this node stores on behalf of its cluster. They cannot be recreated from a
// Store's unpacked layers, because packing a layer again changes its hash.
//
// The agent uses a Holder in the directory of the driver's Store. Each image is a directory of hard links, so images share
// their blobs, and deleting an image needs no reference counting.
type Holder struct {
	dir    string
	budget *diskBudget
}

// OpenHolder returns the Holder in a Store's directory, and removes what interrupted transfers have left.
func OpenHolder(dir string) (*Holder, error) {
	h := &Holder{dir: dir, budget: &diskBudget{disk: func() (disk, error) { return diskOf(dir) }}}
	return h, os.RemoveAll(filepath.Join(dir, stagingDir))
}

func checkDigests(digests ...string) error {
	for _, d := range digests {
		if !digestForm().MatchString(d) {
			return fmt.Errorf("%.80q is not a SHA-256 digest", d)
		}
	}
	return nil
}

func fileOf(digest string) string { return strings.TrimPrefix(digest, "sha256:") }

func (h *Holder) imageDir(digest string) string { return filepath.Join(h.dir, heldDir, fileOf(digest)) }

// List returns, by image digest, how many blobs this node stores of each image.
func (h *Holder) List() (map[string]int, error) {
	dirs, err := os.ReadDir(filepath.Join(h.dir, heldDir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	counts := map[string]int{}
	for _, d := range dirs {
		if blobs, err := os.ReadDir(h.imageDir(d.Name())); err == nil { // an unreadable copy counts as missing
			counts["sha256:"+d.Name()] = len(blobs)
		}
	}
	return counts, nil
}

// Holds reports whether the node has blobs of an image.
func (h *Holder) Holds(digest string) bool {
	_, err := os.Stat(h.imageDir(digest))
	return err == nil
}

// Drop deletes an image's blobs. Its unpacked files remain as an ordinary cached image, which may be garbage collected.
func (h *Holder) Drop(digest string) error {
	if err := checkDigests(digest); err != nil {
		return err
	}
	if err := os.RemoveAll(h.imageDir(digest)); err != nil {
		return err
	}
	return h.MarkCached(digest)
}

// Copy writes a blob of a stored image to w. If the blob turns out to be damaged, Copy deletes it, so that List shows the image as incomplete.
func (h *Holder) Copy(w io.Writer, digest, blob string) error {
	if err := checkDigests(digest, blob); err != nil {
		return err
	}
	path := filepath.Join(h.imageDir(digest), fileOf(blob))
	_, err := copyChecked(w, path, blob)
	if errors.Is(err, errDamagedBlob) {
		return joinErrors(err, durable.Remove(path))
	}
	return err
}

var errDamagedBlob = errors.New("its content does not match its digest")

func checkSum(sum hash.Hash, digest string) error {
	if hexOf(sum) != fileOf(digest) {
		return fmt.Errorf("blob %s is damaged: %w", short(fileOf(digest)), errDamagedBlob)
	}
	return nil
}

func copyChecked(w io.Writer, path, digest string) (int64, error) {
	f, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	sum := sha256.New()
	size, err := io.Copy(io.MultiWriter(w, sum), f)
	if err != nil {
		return 0, err
	}
	return size, checkSum(sum, digest)
}

// Staged collects the blobs of one image, each checked against its digest. The caller must close it.
type Staged struct {
	Digest string
	// Names are the names under which WriteArchive lists the image.
	Names []string
	// Namespace is set for a built image, which no other namespace may use. It is a Tenant.Key.
	Namespace string
	// ID is set if the namespace has pushed or promoted the image. Its blobs are then held under that, and not under the digest.
	ID string
	// Blobs has the size of each blob that has arrived, by digest.
	Blobs map[string]int64

	holder *Holder
	dir    string
}

func (h *Holder) tempDir() (string, error) {
	if err := os.MkdirAll(h.dir, 0o755); err != nil {
		return "", err
	}
	parent := filepath.Join(h.dir, stagingDir)
	if err := os.MkdirAll(parent, 0o700); err != nil {
		return "", err
	}
	return os.MkdirTemp(parent, "")
}

// Stage begins to collect the blobs of an image in a staging area.
func (h *Holder) Stage(digest string, names []string) (*Staged, error) {
	if err := checkDigests(digest); err != nil {
		return nil, err
	}
	dir, err := h.tempDir()
	if err != nil {
		return nil, err
	}
	return &Staged{Digest: digest, Names: names, Blobs: map[string]int64{}, holder: h, dir: dir}, nil
}

func (s *Staged) path(blob string) string { return filepath.Join(s.dir, fileOf(blob)) }

// Close deletes the staged blobs, unless Hold has stored them.
func (s *Staged) Close() error { return os.RemoveAll(s.dir) }

// Reuse takes a blob from any stored image that has an undamaged copy, so that it need not be transferred. It reports whether
// the blob is now staged.
func (s *Staged) Reuse(blob string) bool {
	if _, has := s.Blobs[blob]; has {
		return true
	}
	dirs, _ := os.ReadDir(filepath.Join(s.holder.dir, heldDir)) // error ignored: the blob is then transferred instead of reused
	for _, d := range dirs {
		if s.link(filepath.Join(s.holder.imageDir(d.Name()), fileOf(blob)), blob) == nil {
			return true
		}
	}
	return false
}

func (s *Staged) link(file, blob string) error {
	if err := checkDigests(blob); err != nil {
		return err
	}
	size, err := copyChecked(io.Discard, file, blob)
	if err != nil {
		return err
	}
	if err := os.Link(file, s.path(blob)); err != nil {
		return err
	}
	s.Blobs[blob] = size
	return nil
}

// Add reads a blob. After a failure it can be called again.
func (s *Staged) Add(blob string, in io.Reader) error {
	if err := checkDigests(blob); err != nil {
		return err
	}
	f, err := os.OpenFile(s.path(blob), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	sum := sha256.New()
	size, err := io.Copy(io.MultiWriter(s.holder.budget, f, sum), in)
	if err == nil {
		err = checkSum(sum, blob)
	}
	if err := joinErrors(err, f.Close()); err != nil {
		return joinErrors(err, os.Remove(f.Name()))
	}
	s.Blobs[blob] = size
	return nil
}

// Hold moves the blobs to their permanent location, and returns once they are on disk.
func (s *Staged) Hold() error {
	key := cmp.Or(s.ID, s.Digest)
	if err := checkDigests(key); err != nil {
		return err
	}
	dir := s.holder.imageDir(key)
	if err := durable.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	for blob := range s.Blobs {
		if err := durable.Sync(s.path(blob)); err != nil {
			return err
		}
		if err := os.Rename(s.path(blob), filepath.Join(dir, fileOf(blob))); err != nil {
			return err
		}
	}
	return joinErrors(durable.SyncDir(dir), durable.Remove(cachedMark(s.holder.dir, key)))
}

// WriteArchive writes the image as a tarred OCI layout, which Store.Load reads.
func (s *Staged) WriteArchive(w io.Writer) error {
	root := v1.Descriptor{Digest: v1.Hash{Algorithm: "sha256", Hex: fileOf(s.Digest)}, Size: s.Blobs[s.Digest]}
	index := v1.IndexManifest{SchemaVersion: 2, Manifests: []v1.Descriptor{root}, Annotations: map[string]string{AnnotationNamespace: s.Namespace}}
	if s.ID != "" {
		index.Annotations[annotationUnproven] = "true"
	}
	for _, name := range s.Names {
		root.Annotations = map[string]string{annotationName: name}
		index.Manifests = append(index.Manifests, root)
	}
	text, err := json.Marshal(&index)
	if err != nil {
		return err
	}
	out := tar.NewWriter(w)
	if err := addFile(out, "index.json", int64(len(text)), bytes.NewReader(text)); err != nil {
		return err
	}
	unpacked := s.unpacked()
	for blob, size := range s.Blobs {
		if unpacked[blob] {
			continue
		}
		f, err := os.Open(s.path(blob))
		if err != nil {
			return err
		}
		if err := joinErrors(addFile(out, blobName(blob), size, f), f.Close()); err != nil {
			return err
		}
	}
	return out.Close()
}

func addFile(out *tar.Writer, name string, size int64, in io.Reader) error {
	if err := out.WriteHeader(&tar.Header{Name: name, Size: size, Mode: 0o600}); err != nil {
		return err
	}
	_, err := io.Copy(out, in)
	return err
}
