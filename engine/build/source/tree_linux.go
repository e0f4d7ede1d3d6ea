package source

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strconv"
	"time"

	"github.com/steppe-project/steppe/drivers/storage/tree"
)

// offerFile is the manifest of an upload that is not complete.
const offerFile = "offer"

// Tree is a node's copy of a context. It is not safe for concurrent use.
type Tree struct {
	// Dir has the files once Receive has succeeded. Nobody else may change them.
	Dir   string
	store Store
	home  string
	lock  *os.File
	// manifest vouches for the files. They are never synced, so its name includes the boot id. Without it, they are hashed again.
	manifest string
	sums     map[key]Sum
	wanted   []byte
}

// Close releases the tree, and trims the store's other trees.
func (t *Tree) Close() error {
	return errors.Join(t.lock.Close(), t.store.trim(t.home))
}

// Sum returns the hash of the file at a path relative to Dir, if it is known.
func (t *Tree) Sum(name string) (Sum, bool) {
	t.loadSums()
	sum, ok := t.sums[keyOf(name)]
	return sum, ok
}

func (t *Tree) loadSums() {
	if t.sums != nil {
		return
	}
	t.sums = map[key]Sum{}
	f, err := os.Open(t.manifest)
	if err != nil {
		return
	}
	defer f.Close()
	_ = eachEntry(f, func(_ int, e *entry) error { // a file without a sum is read
		t.sums[keyOf(e.path)] = e.Sum
		return nil
	})
}

// Offer makes the tree match a manifest, but for the files that it returns as wanted. Receive must follow.
func (t *Tree) Offer(manifest io.Reader) (wanted []byte, err error) {
	t.loadSums()
	defer func() { t.sums = nil }()
	offer, err := t.begin()
	if err != nil {
		return nil, err
	}
	defer offer.Close()
	isDir := map[key]bool{keyOf("."): true}
	buffer := make([]byte, bufferBytes)
	room := &tree.Room{Dir: t.home}
	var total int64
	err = eachEntry(io.TeeReader(manifest, offer), func(i int, e *entry) error {
		// Each parent has been made a real directory and stays one, so no path leads through a link.
		_, twice := isDir[keyOf(e.path)]
		if twice || tree.CheckPath(e.path) != nil || !isDir[keyOf(path.Dir(e.path))] || e.Size < 0 || e.Size > MaxBytes {
			return fmt.Errorf("the list of files has the invalid entry %.200q", e.path)
		}
		isDir[keyOf(e.path)] = e.Mode.IsDir()
		total += e.Size
		if err := checkLimits(i+1, total); err != nil {
			return err
		}
		if err := room.Take(tree.EntryBytes); err != nil {
			return err
		}
		if i%8 == 0 {
			wanted = append(wanted, 0)
		}
		missing, err := t.update(e, buffer)
		if missing {
			wanted[i/8] |= 1 << (i % 8)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	t.wanted = wanted
	size := strconv.AppendInt(nil, total+int64(len(isDir))*tree.EntryBytes, 10)
	return wanted, errors.Join(t.prune(isDir), os.WriteFile(filepath.Join(t.home, SizeFile), size, 0o600))
}

// begin removes all that describes the files, since they are about to change.
func (t *Tree) begin() (*os.File, error) {
	entries, err := os.ReadDir(t.home)
	for _, e := range entries {
		if !e.IsDir() {
			if err == nil {
				err = os.Remove(filepath.Join(t.home, e.Name()))
			}
		}
	}
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(t.Dir, 0o755); err != nil {
		return nil, err
	}
	if err := os.Chmod(t.Dir, 0o755); err != nil {
		return nil, err
	}
	return os.Create(filepath.Join(t.home, offerFile))
}

// update brings one path up to date, or reports that its content is missing.
func (t *Tree) update(e *entry, buffer []byte) (missing bool, err error) {
	name := filepath.Join(t.Dir, e.path)
	info, err := os.Lstat(name)
	if err == nil && t.has(e, info, buffer) {
		if info.Mode() == e.Mode && (e.Mode.IsDir() || info.ModTime().Unix() == e.ModTime) {
			return false, nil
		}
		return false, setMetadata(name, e)
	}
	if err == nil {
		err = os.RemoveAll(name)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, err
	}
	switch e.Mode.Type() {
	case 0:
		return true, nil
	case fs.ModeDir:
		if err := os.Mkdir(name, 0o700); err != nil {
			return false, err
		}
		return false, setMetadata(name, e)
	case fs.ModeSymlink:
		return false, os.Symlink(e.target, name)
	}
	return false, fmt.Errorf("%.200q is not a file, directory or link", e.path)
}

// has reports whether a directory or regular file can stay. Links are always made again.
func (t *Tree) has(e *entry, info fs.FileInfo, buffer []byte) bool {
	if !e.Mode.IsRegular() || !info.Mode().IsRegular() || info.Size() != e.Size {
		return e.Mode.IsDir() && info.IsDir()
	}
	if sum, ok := t.Sum(e.path); ok {
		return sum == e.Sum
	}
	sum, err := transferFile(io.Discard, filepath.Join(t.Dir, e.path), e.Size, buffer)
	return err == nil && sum == e.Sum
}

func setMetadata(name string, e *entry) error {
	if err := os.Chmod(name, e.Mode&permissions); err != nil || e.Mode.IsDir() {
		return err
	}
	return os.Chtimes(name, time.Time{}, time.Unix(e.ModTime, 0))
}

// prune removes what is not listed.
func (t *Tree) prune(listed map[key]bool) error {
	return filepath.WalkDir(t.Dir, func(name string, d fs.DirEntry, err error) error {
		if err != nil || name == t.Dir {
			return err
		}
		if _, ok := listed[keyOf(name[len(t.Dir)+1:])]; ok {
			return nil
		}
		if err := os.RemoveAll(name); err != nil || !d.IsDir() {
			return err
		}
		return fs.SkipDir
	})
}

// Receive reads what Send writes for the last Offer. The files that arrived before a failure are not wanted again.
func (t *Tree) Receive(files io.Reader) error {
	offer, err := os.Open(filepath.Join(t.home, offerFile))
	if err != nil {
		return err
	}
	defer offer.Close()
	buffer := make([]byte, bufferBytes)
	room := &tree.Room{Dir: t.home}
	err = eachWanted(offer, t.wanted, func(e *entry) error {
		if err := room.Take(e.Size + tree.EntryBytes); err != nil {
			return err
		}
		f, err := os.OpenFile(filepath.Join(t.Dir, e.path), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if err != nil {
			return err
		}
		sum, err := transfer(f, files, e.Size, buffer)
		if err == nil && sum != e.Sum {
			err = fmt.Errorf("%s changed during the upload, or the upload broke off: try again", e.path)
		}
		if err := cmp.Or(err, f.Close()); err != nil {
			return err
		}
		return setMetadata(f.Name(), e)
	})
	if err != nil {
		return err
	}
	t.sums = nil
	return os.Rename(offer.Name(), t.manifest)
}
