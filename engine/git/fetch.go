package git

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/go-git/go-git/v5/plumbing"
	"github.com/go-git/go-git/v5/plumbing/filemode"
	"github.com/go-git/go-git/v5/plumbing/format/packfile"
	"github.com/go-git/go-git/v5/plumbing/format/pktline"
	"github.com/go-git/go-git/v5/plumbing/protocol/packp/sideband"

	"github.com/steppe-project/steppe/internal/subpath"
)

const (
	// maxHeldBytes limits what must be in memory as a whole: a directory, or a file that is sent as its difference from another.
	maxHeldBytes = 32 << 20
	lfsPointer   = "version https://git-lfs.github.com/spec/"
)

var errDamaged = errors.New("the server has sent an incomplete or damaged commit")

// Checkout says what to fetch. All limits are required.
type Checkout struct {
	Branch string
	// Into is an empty directory. Needed is the path in it that must be complete, or "" for all.
	Into, Needed string
	// MaxFiles also counts directories and links.
	MaxFiles, MaxBytes int64
	Timeout            time.Duration
}

// Commit is what a checkout has found.
type Commit struct{ ID, Subject string }

// object is a part of the spool file.
type object struct {
	kind     plumbing.ObjectType
	at, size int64
}

// fetch keeps the objects in a file, so that its memory does not grow with their size.
type fetch struct {
	Checkout
	root    *os.Root
	spool   *os.File
	objects map[plumbing.Hash]object
	spooled int64
}

// Fetch writes the files at the head of a branch, without history.
func (r *Remote) Fetch(ctx context.Context, c Checkout) (commit Commit, err error) {
	f := &fetch{Checkout: c, objects: map[plumbing.Hash]object{}}
	if f.root, err = os.OpenRoot(c.Into); err != nil {
		return commit, err
	}
	defer f.root.Close()
	if f.spool, err = f.root.Create(".git"); err != nil {
		return commit, err
	}
	defer f.root.Remove(".git")
	defer f.spool.Close()
	err = within(ctx, c.Timeout, func(ctx context.Context) error {
		s, err := r.open(ctx)
		if err == nil {
			commit.ID, err = s.Head(c.Branch)
		}
		if err != nil {
			return err
		}
		return f.download(s, commit.ID)
	})
	if err != nil {
		return commit, err
	}
	text, err := f.read(f.objects[plumbing.NewHash(commit.ID)])
	if err != nil {
		return commit, err
	}
	tree, _, _ := strings.Cut(strings.TrimPrefix(string(text), "tree "), "\n")
	_, message, _ := strings.Cut(string(text), "\n\n")
	commit.Subject, _, _ = strings.Cut(message, "\n")
	top := f.objects[plumbing.NewHash(tree)]
	if _, err := f.measure(top, map[object]extent{}); err != nil {
		return commit, err
	}
	return commit, f.writeTree("", top)
}

func (f *fetch) download(s *session, commit string) error {
	var request bytes.Buffer
	want := "want " + commit + s.acks + " side-band-64k shallow no-progress\n"
	_ = pktline.NewEncoder(&request).EncodeString(want, "deepen 1\n", pktline.FlushString, "done\n")
	answer, err := s.ask(request.Bytes())
	if err != nil {
		return err
	}
	lines := pktline.NewScanner(answer)
	for lines.Scan() {
		if bytes.HasPrefix(lines.Bytes(), []byte("NAK")) {
			return f.unpack(packfile.NewScanner(sideband.NewDemuxer(sideband.Sideband64k, answer)))
		}
	}
	return cmp.Or(lines.Err(), errDamaged)
}

func (f *fetch) tooLarge() error {
	return invalid("the commit has more than %s files or %s: move large files out of the repository",
		humanize.Comma(f.MaxFiles), humanize.IBytes(uint64(f.MaxBytes)))
}

// unpack needs no checksum, because every object is found by the hash of its content.
func (f *fetch) unpack(pack *packfile.Scanner) error {
	_, count, err := pack.Header()
	if err != nil {
		return err
	}
	if int64(count) > f.MaxFiles {
		return f.tooLarge()
	}
	deltas := map[plumbing.Hash][]object{} // by their base
	var ready []plumbing.Hash
	for range count {
		h, err := pack.NextObjectHeader()
		if err != nil {
			return err
		}
		id, err := f.store(h.Type, h.Length, func(w io.Writer) (int64, error) {
			n, _, err := pack.NextObject(w)
			return n, err
		})
		if err != nil {
			return err
		}
		if h.Type.IsDelta() {
			deltas[h.Reference] = append(deltas[h.Reference], f.objects[id])
		} else {
			ready = append(ready, id)
		}
	}
	for i := 0; i < len(ready); i++ {
		for _, delta := range deltas[ready[i]] {
			id, err := f.patch(f.objects[ready[i]], delta)
			if err != nil {
				return err
			}
			ready = append(ready, id)
		}
		delete(deltas, ready[i])
	}
	return nil
}

func (f *fetch) store(kind plumbing.ObjectType, size int64, write func(io.Writer) (int64, error)) (plumbing.Hash, error) {
	if size < 0 || size > f.MaxBytes-f.spooled {
		return plumbing.ZeroHash, f.tooLarge()
	}
	hash := plumbing.NewHasher(kind, size)
	if n, err := write(io.MultiWriter(f.spool, hash)); err != nil || n != size {
		return plumbing.ZeroHash, cmp.Or(err, errDamaged)
	}
	id := hash.Sum()
	f.objects[id] = object{kind: kind, at: f.spooled, size: size}
	f.spooled += size
	return id, nil
}

func errNotHeld() error {
	return invalid("the commit has similar files of more than %d MiB each: move them out of the repository", maxHeldBytes>>20)
}

func (f *fetch) read(o object) ([]byte, error) {
	switch {
	case o.kind == plumbing.InvalidObject:
		return nil, errDamaged
	case o.size > maxHeldBytes:
		return nil, errNotHeld()
	}
	data := make([]byte, o.size)
	_, err := f.spool.ReadAt(data, o.at)
	return data, err
}

func (f *fetch) patch(base, delta object) (id plumbing.Hash, err error) {
	from, err := f.read(base)
	if err != nil {
		return id, err
	}
	changes, err := f.read(delta)
	_, skip := binary.Uvarint(changes) // a delta begins with the sizes of its base and of its result
	if err != nil {
		return id, err
	}
	if size, _ := binary.Uvarint(changes[max(skip, 0):]); size > maxHeldBytes {
		return id, errNotHeld()
	}
	data, err := packfile.PatchDelta(from, changes)
	if err != nil {
		return id, err
	}
	return f.store(base.kind, int64(len(data)), bytes.NewReader(data).WriteTo)
}

// eachEntry visits a directory, whose entries are a mode, a space, a name, a zero byte and a hash.
func (f *fetch) eachEntry(tree object, visit func(name string, mode filemode.FileMode, o object) error) error {
	entries, err := f.read(tree)
	for err == nil && len(entries) > 0 {
		head, rest, _ := bytes.Cut(entries, []byte{0})
		digits, name, _ := strings.Cut(string(head), " ")
		mode, unknown := filemode.New(digits)
		if unknown != nil || len(rest) < len(plumbing.ZeroHash) || strings.Contains(name, "/") {
			return errDamaged
		}
		err = visit(name, mode, f.objects[plumbing.Hash(rest)])
		entries = rest[len(plumbing.ZeroHash):]
	}
	return err
}

// extent is how much a directory holds.
type extent struct{ files, bytes int64 }

// measure refuses a directory that is too large before any of it is written. A small pack can name one object any number of
// times, so known has the directories that were measured.
func (f *fetch) measure(tree object, known map[object]extent) (extent, error) {
	sum, measured := known[tree]
	if measured {
		return sum, nil
	}
	err := f.eachEntry(tree, func(_ string, mode filemode.FileMode, o object) (err error) {
		var inside extent
		if mode == filemode.Dir {
			inside, err = f.measure(o, known)
		}
		sum = extent{sum.files + inside.files + 1, sum.bytes + inside.bytes + o.size}
		if err == nil && (sum.files > f.MaxFiles || sum.bytes > f.MaxBytes) {
			return f.tooLarge()
		}
		return err
	})
	known[tree] = sum
	return sum, err
}

func (f *fetch) writeTree(dir string, tree object) error {
	return f.eachEntry(tree, func(name string, mode filemode.FileMode, o object) error {
		return f.write(path.Join(dir, name), mode, o)
	})
}

// write replaces nothing.
func (f *fetch) write(name string, mode filemode.FileMode, o object) error {
	needed := f.Needed == "" || subpath.Within(name, f.Needed) || subpath.Within(f.Needed, name)
	start, err := f.read(object{kind: o.kind, at: o.at, size: min(o.size, 4096)})
	switch {
	case needed && (mode == filemode.Submodule || bytes.HasPrefix(start, []byte(lfsPointer))):
		return invalid("%q is a submodule or in Git LFS, and those are not fetched: commit the files themselves, or run steppe deploy in a checkout", name)
	case mode == filemode.Submodule:
		return nil
	case err != nil:
		return fmt.Errorf("%q: %w", name, err)
	case mode == filemode.Symlink:
		return f.root.Symlink(string(start), name)
	case mode == filemode.Dir:
		if err := f.root.Mkdir(name, 0o755); err != nil {
			return err
		}
		return f.writeTree(name, o)
	}
	file, err := f.root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644|os.FileMode(mode&0o111))
	if err != nil {
		return err
	}
	_, err = io.Copy(file, io.NewSectionReader(f.spool, o.at, o.size))
	return errors.Join(err, file.Close())
}
