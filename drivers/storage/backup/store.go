// Package backup keeps encrypted, incremental copies of directory trees in a bucket or a directory.
// website/docs/backup-format.md describes what it stores.
//
// A Store holds named objects. A Site is everything at one address: the record of each run, and one Repository for the
// cluster's state and for each volume. A repository has its own key and one writer at a time, so it needs no locks.
//
// Contract and invariants:
//
//   - A backup exists once its head is stored, which happens last. It names all that it needs, and no other backup.
//   - A repository's objects are never changed. Prune only deletes: heads first, then what no head names.
//   - Everything read is authenticated together with its name.
//   - Memory is bounded whatever the number of files or bytes, but for one line for each pack and each damaged block.
package backup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"sync"
)

// Limits on objects, which also bound what a peer or a bucket can make this process allocate.
const (
	maxObjectBytes = 32 << 20
	maxNameBytes   = 255
	maxListed      = 1_000_000
)

// Store holds objects by name. A name is a path with slashes. Its methods may be called concurrently.
type Store interface {
	// Put stores an object atomically and durably. It does not retain the data slice.
	Put(ctx context.Context, name string, data []byte) error
	// Get returns length bytes from offset, or fewer where the object ends. A negative length asks for all the rest.
	// The error for a missing object is fs.ErrNotExist. The data belongs to the caller.
	Get(ctx context.Context, name string, offset, length int64) ([]byte, error)
	// List returns the objects below a prefix, which is empty or ends with a slash, with their full names.
	List(ctx context.Context, prefix string) ([]Object, error)
	// Delete removes an object, if it exists.
	Delete(ctx context.Context, name string) error
}

// Object is an entry of a store's list.
type Object struct {
	Name string
	Size int64
}

// Open returns the store at s3://bucket/prefix or in an absolute directory. It does not access the store yet.
func Open(address string, options S3Options) (Store, error) {
	switch {
	case IsS3(address):
		return openS3(address, options)
	case filepath.IsAbs(address):
		return Dir(address), nil
	}
	return nil, errors.New("the address of backups is s3://BUCKET/PREFIX or the absolute path of a directory")
}

// IsS3 reports whether an address names a bucket.
func IsS3(address string) bool { return strings.HasPrefix(address, "s3://") }

// checkName refuses a name that could leave its prefix, or mean something else to a file system or in a URL.
func checkName(name string) error {
	foreign := strings.ContainsFunc(name, func(r rune) bool {
		return (r < 'a' || r > 'z') && (r < 'A' || r > 'Z') && (r < '0' || r > '9') && !strings.ContainsRune("/-_.", r)
	})
	if foreign || len(name) > maxNameBytes || name == "." || !fs.ValidPath(name) {
		return fmt.Errorf("%.80q is not a valid name for an object of a backup", name)
	}
	return nil
}

func checkPrefix(prefix string) error {
	if prefix == "" {
		return nil
	}
	name, ok := strings.CutSuffix(prefix, "/")
	if !ok {
		return fmt.Errorf("the prefix %.80q does not end with a slash", prefix)
	}
	return checkName(name)
}

// Sub returns the part of a store below a prefix. No object name can escape the prefix.
func Sub(s Store, prefix string) Store {
	return &subStore{parent: s, prefix: strings.TrimSuffix(prefix, "/") + "/"}
}

type subStore struct {
	parent Store
	prefix string
}

func (s *subStore) Put(ctx context.Context, name string, data []byte) error {
	if err := checkName(s.prefix + name); err != nil {
		return err
	}
	return s.parent.Put(ctx, s.prefix+name, data)
}

func (s *subStore) Get(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	if err := checkName(s.prefix + name); err != nil {
		return nil, err
	}
	return s.parent.Get(ctx, s.prefix+name, offset, length)
}

func (s *subStore) List(ctx context.Context, prefix string) ([]Object, error) {
	if err := checkPrefix(s.prefix + prefix); err != nil {
		return nil, err
	}
	objects, err := s.parent.List(ctx, s.prefix+prefix)
	for i := range objects {
		objects[i].Name = strings.TrimPrefix(objects[i].Name, s.prefix)
	}
	return objects, err
}

func (s *subStore) Delete(ctx context.Context, name string) error {
	if err := checkName(s.prefix + name); err != nil {
		return err
	}
	return s.parent.Delete(ctx, s.prefix+name)
}

// appendOnly lets its user add objects, but not change or delete them.
type appendOnly struct {
	Store
	mu    sync.Mutex
	taken map[string]bool // nil until the first Put
}

func (s *appendOnly) Put(ctx context.Context, name string, data []byte) error {
	if err := s.take(ctx, name); err != nil {
		return err
	}
	return s.Store.Put(ctx, name, data)
}

func (s *appendOnly) take(ctx context.Context, name string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.taken == nil {
		objects, err := s.List(ctx, "")
		if err != nil {
			return err
		}
		s.taken = make(map[string]bool, len(objects))
		for _, o := range objects {
			s.taken[o.Name] = true
		}
	}
	if s.taken[name] {
		return fmt.Errorf("%s exists, and a node may not replace the objects of backups", name)
	}
	if len(s.taken) >= maxListed {
		return errTooMany
	}
	s.taken[name] = true
	return nil
}

func (s *appendOnly) Delete(context.Context, string) error {
	return errors.New("a node may not delete the objects of backups")
}

var errTooMany = fmt.Errorf("there are more than %d objects", maxListed)

func tooLarge(name string) error {
	return fmt.Errorf("%s has more than %d MiB, which no object of a backup has", name, maxObjectBytes>>20)
}
