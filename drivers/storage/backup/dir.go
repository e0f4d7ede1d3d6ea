package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"syscall"

	"github.com/steppe-project/steppe/internal/durable"
)

// Dir returns a Store that keeps its objects in a directory.
//
// Until Create has written its marker, the store refuses every call that Create does not need. So an unmounted disk causes an
// error: it is not mistaken for an empty store, and no backups are written to the bare mount point.
func Dir(path string) Store { return dirStore(filepath.Clean(path)) }

type dirStore string

// locate returns the path of an object.
func (d dirStore) locate(ctx context.Context, name string) (string, error) {
	if err := errors.Join(ctx.Err(), checkName(name)); err != nil {
		return "", err
	}
	if name != markerName {
		if err := d.checkMarked(); err != nil {
			return "", err
		}
	}
	return filepath.Join(string(d), filepath.FromSlash(name)), nil
}

func (d dirStore) checkMarked() error {
	_, err := os.Stat(filepath.Join(string(d), markerName))
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w: %s lacks the file %s; its disk is not mounted, or it was emptied", ErrNoBackups, string(d), markerName)
	}
	return err
}

func (d dirStore) Put(ctx context.Context, name string, data []byte) error {
	file, err := d.locate(ctx, name)
	if err != nil {
		return err
	}
	err = durable.MkdirAll(filepath.Dir(file), 0o700)
	if err == nil {
		err = durable.WriteFile(file, data, 0o600)
	}
	if err != nil {
		_ = os.Remove(file + ".new") // remove the partial file, so that it does not keep the disk full
	}
	if durable.OutOfSpace(err) {
		return fmt.Errorf("the disk of %s is full; make room there, or keep fewer backups: %w", string(d), err)
	}
	return err
}

func (d dirStore) Get(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	file, err := d.locate(ctx, name)
	if err != nil {
		return nil, err
	}
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	rest := max(info.Size()-offset, 0)
	if length < 0 || length > rest {
		length = rest
	}
	if length > maxObjectBytes {
		return nil, tooLarge(file)
	}
	data := newBuffer(length)[:length]
	n, err := f.ReadAt(data, offset)
	if errors.Is(err, syscall.EIO) { // a bad sector must not keep the other objects from being restored
		return nil, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	return data[:n], nil
}

func (d dirStore) List(ctx context.Context, prefix string) ([]Object, error) {
	if err := checkPrefix(prefix); err != nil {
		return nil, err
	}
	unmarked := d.checkMarked()
	if unmarked != nil && (prefix != "" || !errors.Is(unmarked, ErrNoBackups)) {
		return nil, unmarked
	}
	var objects []Object
	err := fs.WalkDir(os.DirFS(string(d)), path.Clean(prefix), func(name string, entry fs.DirEntry, err error) error {
		switch {
		case errors.Is(err, fs.ErrNotExist):
			return nil
		case err != nil:
			return fmt.Errorf("listing %s: %w", string(d), err)
		case name == "lost+found" && entry.IsDir():
			return fs.SkipDir
		case entry.IsDir():
			return ctx.Err()
		case len(objects) == maxListed:
			return errTooMany
		}
		info, err := entry.Info()
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil {
			return err
		}
		objects = append(objects, Object{Name: name, Size: info.Size()})
		if unmarked != nil {
			return fs.SkipAll // stop listing: one unrelated file is enough for Create to refuse the directory
		}
		return nil
	})
	return objects, err
}

func (d dirStore) Delete(ctx context.Context, name string) error {
	file, err := d.locate(ctx, name)
	if err != nil {
		return err
	}
	err = os.Remove(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	// Sync, because the deletion of a backup's head must be durable before its packs are deleted.
	return durable.SyncDir(filepath.Dir(file))
}
