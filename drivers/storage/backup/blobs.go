package backup

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"strconv"
)

const (
	imagesRepository = "images"
	// pieceBytes is the size of the pieces into which a blob is cut.
	pieceBytes = 8 << 20
	// wholeName names the marker object that shows that a blob is completely stored. It is written last, and removed when
	// damage is found. Readers ignore it.
	wholeName = "whole"
)

// RunImage describes a container image, loaded into the cluster by a user, that a backup run includes.
type RunImage struct {
	Digest, Name string
	Blobs        []Blob
}

// Blob is a file of an image, named by "sha256:" and its hash.
type Blob struct {
	Digest string
	Size   int64
}

func (b Blob) pieces() int { return int((b.Size + pieceBytes - 1) / pieceBytes) }

// Blobs holds the files of container images. They never change, so each is stored once for all images and runs, and can
// be read without a manifest. It is not safe for concurrent use.
type Blobs struct {
	store  Store
	sealer *sealer
	listed map[string]bool // nil until the store has been listed
}

// Blobs returns the store for the files of container images at this backup destination.
func (s *Site) Blobs() *Blobs {
	return &Blobs{store: Sub(s.store, imagesRepository), sealer: newSealer(s.KeyOf(imagesRepository))}
}

// folder returns a blob's folder name. The name hides the digest, which would reveal which public layers the cluster runs.
func (s *Blobs) folder(b Blob) string { return fmt.Sprintf("%x", s.sealer.idOf([]byte(b.Digest))) }

func (s *Blobs) piece(b Blob, i int) string { return path.Join(s.folder(b), strconv.Itoa(i)) }

func (s *Blobs) mark(b Blob) string { return path.Join(s.folder(b), wholeName) }

// Has reports whether all pieces of a blob are in the store, and none is known to be damaged. The store is listed once, and the
// result is cached.
func (s *Blobs) Has(ctx context.Context, b Blob) (bool, error) {
	if s.listed == nil {
		objects, err := s.store.List(ctx, "")
		if err != nil {
			return false, err
		}
		s.listed = map[string]bool{}
		for _, o := range objects {
			s.listed[o.Name] = true
		}
	}
	for i := range b.pieces() {
		if !s.listed[s.piece(b, i)] {
			return false, nil
		}
	}
	return s.listed[s.mark(b)], nil
}

// Save stores a blob. It marks the blob as complete only if the data read matches the blob's digest.
func (s *Blobs) Save(ctx context.Context, b Blob, in io.Reader) error {
	if s.listed == nil || s.listed[s.mark(b)] {
		if err := s.doubt(ctx, b); err != nil {
			return err
		}
	}
	sum := sha256.New()
	buffer := make([]byte, min(b.Size, pieceBytes))
	for i := range b.pieces() {
		data := buffer[:min(b.Size-int64(i)*pieceBytes, pieceBytes)]
		if _, err := io.ReadFull(in, data); err != nil {
			return err
		}
		sum.Write(data)
		if err := s.put(ctx, s.piece(b, i), data); err != nil {
			return err
		}
	}
	if _, err := io.Copy(sum, in); err != nil {
		return err
	}
	if fmt.Sprintf("sha256:%x", sum.Sum(nil)) != b.Digest {
		return fmt.Errorf("blob %.19s has arrived %w", b.Digest, ErrDamaged)
	}
	return s.put(ctx, s.mark(b), nil)
}

func (s *Blobs) put(ctx context.Context, name string, data []byte) error {
	err := s.store.Put(ctx, name, s.sealer.seal(nil, []byte(name), data))
	if err == nil && s.listed != nil {
		s.listed[name] = true
	}
	return err
}

func (s *Blobs) doubt(ctx context.Context, b Blob) error {
	delete(s.listed, s.mark(b))
	return s.store.Delete(ctx, s.mark(b))
}

// Pieces returns a function that gives the next piece of a blob at each call, and then io.EOF. A piece is valid until
// the next call. One that is missing or altered is an error that matches ErrDamaged.
func (s *Blobs) Pieces(ctx context.Context, b Blob) func() ([]byte, error) {
	var data []byte
	next := 0
	return func() ([]byte, error) {
		if next == b.pieces() {
			return nil, io.EOF
		}
		name := s.piece(b, next)
		sealed, err := s.store.Get(ctx, name, 0, -1)
		if err == nil {
			data, err = s.sealer.open(data[:0], []byte(name), sealed)
		}
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, ErrDamaged) {
			return nil, fmt.Errorf("blob %.19s is %w or missing", b.Digest, ErrDamaged)
		}
		if err != nil {
			return nil, err
		}
		next++
		return data, nil
	}
}

// Verify reads a blob. If it is damaged, Has reports false from then on, so that the next run stores it again.
func (s *Blobs) Verify(ctx context.Context, b Blob) error {
	sum, next := sha256.New(), s.Pieces(ctx, b)
	data, err := next()
	for ; err == nil; data, err = next() {
		sum.Write(data)
	}
	if err == io.EOF {
		if fmt.Sprintf("sha256:%x", sum.Sum(nil)) == b.Digest {
			return nil
		}
		err = fmt.Errorf("blob %.19s is %w", b.Digest, ErrDamaged)
	}
	if errors.Is(err, ErrDamaged) {
		return cmp.Or(s.doubt(ctx, b), err)
	}
	return err
}

// Prune deletes the blobs that none of the images has.
func (s *Blobs) Prune(ctx context.Context, keep []RunImage) error {
	needed := map[string]bool{}
	for _, img := range keep {
		for _, b := range img.Blobs {
			needed[s.folder(b)] = true
		}
	}
	objects, err := s.store.List(ctx, "")
	if err != nil {
		return err
	}
	s.listed = nil
	for _, o := range slices.DeleteFunc(objects, func(o Object) bool { return needed[path.Dir(o.Name)] || checkName(o.Name) != nil }) {
		if err := s.store.Delete(ctx, o.Name); err != nil {
			return err
		}
	}
	return nil
}
