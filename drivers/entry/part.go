package entry

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/subpath"
)

// Part is a path inside a volume that a container mounts. Source.Base is the volume.
type Part struct {
	Source
	// Writable lets the launcher change the volume.
	Writable bool
	// Files, if set, is the path whose files are copied into this part of the volume. It is the staging path of a
	// Source (Source.At) or, if FromImage is set, a directory of the image.
	Files     string
	FromImage bool
	// Covered lists the paths below this mount that other mounts hide. They are not copied.
	Covered []string
	// Task is the task's name. It distinguishes tasks that copy to the same path.
	Task string
}

// The launcher's own files in a volume.
const (
	ownDir      = ".steppe"
	copiesFile  = ownDir + "/copies.json"
	draftFile   = ownDir + "/draft"
	replacedDir = ownDir + "/replaced"
)

// copied records the last copy of a file into a volume: its checksum, and the volume path (Part) and task for which it was made.
type copied struct {
	Sum, Part, Task string
	// Left is set if the source is gone, and the copy has stayed because a task has changed it.
	Left bool `json:",omitempty"`
	// Earlier has the sources that were copied before, the newest last.
	Earlier []earlierCopy `json:",omitempty"`
}

// earlierCopy is a source that a rollback may bring back. Aside is where a task's changes to it went, if there were any.
type earlierCopy struct{ Sum, Aside string }

// maxEarlier is the number of releases that an app keeps.
const maxEarlier = 20

// copier copies changed files to a path inside a volume. It never destroys data that a task has written.
type copier struct {
	*Part
	volume   *os.Root
	uid, gid int
	copies   map[string]copied
}

// take prepares the path inside the volume, and mounts it at its staging path, At.
func (p *Part) take(image, uid, gid int) error {
	if p.Writable {
		if err := p.prepare(image, uid, gid); err != nil {
			return err
		}
	}
	fd, err := p.copy()
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	return p.place(fd)
}

func (p *Part) prepare(image, uid, gid int) error {
	volume, err := os.OpenRoot(p.Base)
	if err != nil {
		return err
	}
	defer volume.Close()
	c := &copier{Part: p, volume: volume, uid: uid, gid: gid, copies: map[string]copied{}}
	if p.Files != "" {
		return c.update(image)
	}
	if err := c.makeDir(p.Path); err != nil {
		return err
	}
	dir, err := volume.OpenFile(p.Path, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer dir.Close()
	return c.claimIfEmpty(dir)
}

// claimIfEmpty gives an empty directory to the container's user, because a database must own the directory that it initializes.
func (c *copier) claimIfEmpty(dir *os.File) error {
	if _, err := dir.ReadDir(1); errors.Is(err, io.EOF) && c.uid != 0 {
		return unlessSquashed(dir.Chown(c.uid, c.gid))
	}
	return nil
}

// makeDir creates world-writable directories, because many images switch to another user after they start.
func (c *copier) makeDir(name string) error {
	if _, err := c.volume.Lstat(name); !errors.Is(err, fs.ErrNotExist) || name == "." {
		return err
	}
	if err := c.makeDir(filepath.Dir(name)); err != nil {
		return err
	}
	if err := c.volume.MkdirAll(name, 0o777); err != nil {
		return err
	}
	dir, err := c.volume.OpenFile(name, unix.O_DIRECTORY, 0)
	if err != nil {
		return err
	}
	return errors.Join(unlessSquashed(dir.Chown(c.uid, c.gid)), dir.Chmod(0o777), dir.Close())
}

// unlessSquashed ignores the chown error from an NFS export with root_squash. The task's access then depends on the file's mode.
func unlessSquashed(err error) error {
	if errors.Is(err, unix.EPERM) {
		return nil
	}
	return err
}

func isWithin(name, dir string) bool { return dir == "." || subpath.Within(name, dir) }

// update copies the changed files while it holds the volume's lock. It records the copies only at the end, so that the next
// container start completes an interrupted update.
func (c *copier) update(image int) error {
	if err := c.volume.MkdirAll(ownDir, 0o755); err != nil {
		return err
	}
	lock, err := c.volume.OpenFile(ownDir, unix.O_DIRECTORY, 0)
	if err != nil {
		return err
	}
	defer lock.Close()
	if err := unix.Flock(int(lock.Fd()), unix.LOCK_EX); err != nil {
		return os.NewSyscallError("flock", err)
	}
	var before map[string]copied
	if err := readRegular(c.volume, copiesFile, func(r io.Reader) error { return json.NewDecoder(r).Decode(&before) }); err != nil &&
		!errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s: %w: delete it to have all files copied anew", copiesFile, err)
	}
	if _, err := c.volume.Lstat(c.Path); err != nil { // if the target path was deleted, copy everything again
		maps.DeleteFunc(before, func(name string, _ copied) bool { return isWithin(name, c.Path) })
	}
	maps.Copy(c.copies, before)
	isSame := func(a, b copied) bool { return a.Sum == b.Sum && a.Left == b.Left }
	if err := c.copyAll(image); err != nil || maps.EqualFunc(before, c.copies, isSame) {
		return err
	}
	if c.FromImage { // an image has too many files to sync them one by one
		if err := unix.Syncfs(int(lock.Fd())); err != nil {
			return os.NewSyscallError("syncfs", err)
		}
	}
	if err := c.draft(func(f *os.File) error {
		return errors.Join(json.NewEncoder(f).Encode(c.copies), f.Chmod(0o644), f.Sync())
	}); err != nil {
		return err
	}
	return c.volume.Rename(draftFile, copiesFile)
}

func (c *copier) copyAll(image int) error {
	dir, top := filepath.Split(c.Files)
	if c.FromImage {
		f, err := openInRoot(image, c.Files, unix.O_DIRECTORY)
		if err != nil {
			return fmt.Errorf("the image lacks the files to copy: %w", err)
		}
		defer f.Close()
		dir = fmt.Sprint("/proc/self/fd/", f.Fd())
		top = "."
	}
	from, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer from.Close()
	isEmpty := !c.FromImage && !hasSourceFiles(from, top) // as in a fresh clone, which lacks the data that Git ignores
	for name, last := range c.copies {                    // removals come first, because a directory may take a file's name
		rel, _ := filepath.Rel(c.Path, name)
		if last.Part != c.Path || last.Task != c.Task || isEmpty {
			continue
		}
		if info, err := from.Lstat(filepath.Join(top, rel)); err == nil && !info.IsDir() {
			continue
		}
		if err := c.remove(name); err != nil {
			return err
		}
	}
	return fs.WalkDir(from.FS(), top, func(source string, d fs.DirEntry, err error) error {
		rel, _ := filepath.Rel(top, source)
		switch name := filepath.Join(c.Path, rel); {
		case err != nil:
			return err
		case d.IsDir() && slices.Contains(c.Covered, rel):
			return cmp.Or(c.makeDir(name), fs.SkipDir)
		case isWithin(name, ownDir), d.Name() == ownDir, slices.Contains(c.Covered, rel): // a source file named ownDir is a model.DirectoryMark
		case d.IsDir():
			return c.copyDir(from, source, name)
		case d.Type().IsRegular(), d.Type() == fs.ModeSymlink:
			return c.copyIfChanged(from, source, name)
		}
		return nil
	})
}

// hasSourceFiles reports whether a source has anything but directories and their marks.
func hasSourceFiles(from *os.Root, top string) (found bool) {
	_ = fs.WalkDir(from.FS(), top, func(_ string, d fs.DirEntry, err error) error { // the copy reports errors
		found = found || err == nil && !d.IsDir() && d.Name() != ownDir
		return err
	})
	return found
}

// copyDir makes a directory, with the mode and owner of its mark if it has one. One that is in use keeps what it has, but see closeOld.
func (c *copier) copyDir(from *os.Root, source, name string) error {
	_, err := c.volume.Lstat(name)
	isNew := errors.Is(err, fs.ErrNotExist)
	mark, err := from.Lstat(filepath.Join(source, ownDir))
	hasMode := err == nil && mark.Mode().IsRegular() && mark.Mode()&0o100 != 0
	if err := c.makeDir(name); err != nil || !hasMode {
		return err
	}
	dir, err := c.volume.OpenFile(name, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer dir.Close()
	marked := ownerOf(mark)
	user := owner{cmp.Or(c.uid, marked.uid), cmp.Or(c.gid, marked.gid)}
	if isNew {
		c.copies[name+"/"] = markSeen
		return errors.Join(unlessSquashed(dir.Chown(user.uid, user.gid)), dir.Chmod(mark.Mode().Perm()))
	}
	if err := c.closeOld(from, source, name, user, mark.Mode()); err != nil {
		return err
	}
	return c.claimIfEmpty(dir)
}

// remove deletes a copy whose source is gone, unless a task has changed it. That one keeps its record, so that the task's version
// also stays if the same source comes back, as after a rollback.
func (c *copier) remove(name string) error {
	last := c.copies[name]
	delete(c.copies, name)
	if _, err := c.volume.Lstat(name); err != nil {
		return nil
	}
	if !last.Left { // a file of data may be too large to read at each start
		have, _ := sumOf(c.volume, name)
		last.Left = have != last.Sum
	}
	if last.Left {
		c.copies[name] = last
		return nil
	}
	if c.FromImage {
		return c.volume.Remove(name)
	}
	_, err := c.setAside(name) // keep the file: it may be the last copy of a key
	return err
}

func (c *copier) setAside(name string) (string, error) {
	for n := 1; ; n++ {
		to := fmt.Sprintf("%s/%s.%d", replacedDir, name, n)
		if _, err := c.volume.Lstat(to); err != nil {
			if err := c.volume.MkdirAll(filepath.Dir(to), 0o755); err != nil {
				return "", err
			}
			return to, c.volume.Rename(name, to)
		}
	}
}

// copyIfChanged copies a file or link that has changed since its last copy. An earlier source, as after a rollback, replaces nothing
// that a task has written, and comes back with the changes that tasks had made to it. The launcher's standard error is the task's log.
func (c *copier) copyIfChanged(from *os.Root, source, name string) error {
	last := c.copies[name]
	if c.FromImage && last.Part != "" && !isWithin(c.Path, last.Part) { // skip: a nested mount supplies this file, from a source newer than the image
		return nil
	}
	sum, err := sumOf(from, source)
	if err != nil || sum == last.Sum {
		return err
	}
	have, err := sumOf(c.volume, name)
	isChanged := !errors.Is(err, fs.ErrNotExist) && (err != nil || have != sum && have != last.Sum)
	returns := slices.IndexFunc(last.Earlier, func(e earlierCopy) bool { return e.Sum == sum })
	replaced := earlierCopy{Sum: last.Sum}
	switch {
	case returns >= 0 && isChanged:
		fmt.Fprintf(os.Stderr, "steppe: %s has changed in the volume, so an earlier version of its source does not replace it\n", name)
	case returns >= 0 && c.volume.Rename(last.Earlier[returns].Aside, name) == nil:
	default:
		if replaced.Aside, err = c.replace(from, source, name, isChanged); err != nil {
			return err
		}
	}
	next := copied{Sum: sum, Part: c.Path, Task: c.Task}
	if !c.FromImage && last.Sum != "" {
		next.Earlier = append(seq.Select(last.Earlier, func(e earlierCopy) bool { return e.Sum != sum }), replaced)
		next.Earlier = next.Earlier[max(0, len(next.Earlier)-maxEarlier):]
	}
	c.copies[name] = next
	return nil
}

// replace copies a source into the volume. If a task has changed the file there, it returns where that has gone.
func (c *copier) replace(from *os.Root, source, name string, isChanged bool) (aside string, err error) {
	if err := c.makeDir(filepath.Dir(name)); err != nil {
		return "", err
	}
	if err := c.draftCopy(from, source); err != nil {
		return "", err
	}
	if isChanged {
		if aside, err = c.setAside(name); err != nil {
			return "", err
		}
		fmt.Fprintf(os.Stderr, "steppe: %s has changed both at its source and in the volume, whose version is now %s there\n", name, aside)
	}
	return aside, c.volume.Rename(draftFile, name)
}

func (c *copier) draftCopy(from *os.Root, source string) error {
	if target, err := from.Readlink(source); err == nil {
		if err := c.volume.RemoveAll(draftFile); err != nil {
			return err
		}
		return c.volume.Symlink(target, draftFile)
	}
	info, err := from.Lstat(source)
	if err != nil {
		return err
	}
	return c.draft(func(f *os.File) error {
		st := info.Sys().(*syscall.Stat_t)
		owned := unlessSquashed(f.Chown(cmp.Or(c.uid, int(st.Uid)), cmp.Or(c.gid, int(st.Gid))))
		err := errors.Join(readRegular(from, source, copyTo(f)), owned, f.Chmod(info.Mode().Perm()))
		if err != nil || c.FromImage {
			return err
		}
		return f.Sync()
	})
}

func (c *copier) draft(write func(*os.File) error) error {
	if err := c.volume.RemoveAll(draftFile); err != nil {
		return err
	}
	f, err := c.volume.OpenFile(draftFile, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(write(f), f.Close())
}

// readRegular reads a regular file. It refuses pipes and devices, which a task may have put in the file's place.
func readRegular(root *os.Root, name string, read func(io.Reader) error) error {
	at, err := root.OpenFile(name, unix.O_PATH, 0)
	if err != nil {
		return err
	}
	defer at.Close()
	if info, err := at.Stat(); err != nil || !info.Mode().IsRegular() {
		return cmp.Or(err, fmt.Errorf("%s is not a regular file", name))
	}
	f, err := os.Open(fmt.Sprint("/proc/self/fd/", at.Fd()))
	if err != nil {
		return err
	}
	defer f.Close()
	return read(f)
}

func copyTo(w io.Writer) func(io.Reader) error {
	return func(r io.Reader) error {
		_, err := io.Copy(w, r)
		return err
	}
}

// sumOf returns a symbolic link's target, or a checksum of a file's content and executable bit.
func sumOf(root *os.Root, name string) (string, error) {
	info, err := root.Lstat(name)
	if err != nil {
		return "", err
	}
	if info.Mode().Type() == fs.ModeSymlink {
		target, err := root.Readlink(name)
		return "-> " + target, err
	}
	sum := sha256.New()
	fmt.Fprint(sum, info.Mode()&0o100)
	err = readRegular(root, name, copyTo(sum))
	return hex.EncodeToString(sum.Sum(nil)), err
}
