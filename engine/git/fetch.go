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
	// spareTime is for all the parts that are not known to be needed.
	spareTime = time.Minute
)

var errDamaged = errors.New("the server has sent an incomplete or damaged commit")

// Checkout says what to fetch. All limits are required, and count submodules and files in LFS too.
type Checkout struct {
	// Branch may also be a TagChoice.
	Branch string
	// Into is an empty directory. Needed is the path in it that must be complete, or "" for all.
	Into, Needed string
	// MaxFiles also counts directories and links.
	MaxFiles, MaxBytes int64
	Timeout            time.Duration
	// Untrusted keeps the login from the other repositories that the commit names. A token may open more than its author can read.
	Untrusted bool
	// Say is told of each submodule and file in LFS that is fetched or left out.
	Say func(text string)
}

// Commit is what a checkout has found.
type Commit struct {
	ID, Subject string
	// Author is a name with an address, as the commit claims it.
	Author string
}

// object is a part of the spool file.
type object struct {
	kind     plumbing.ObjectType
	at, size int64
}

// fetch keeps the objects in a file, so that its memory does not grow with their size.
type fetch struct {
	Checkout
	root       *os.Root
	spool      *os.File
	objects    map[plumbing.Hash]object
	spooled    int64
	origin     *Remote
	written    extent
	submodules int
	// parts are yet to be fetched, by whether they are needed.
	parts map[bool][]part
}

// part is a submodule, or some files in LFS.
type part struct {
	what  string
	fetch func(context.Context) error
}

// module is the repository or one of its submodules, at a directory of the checkout.
type module struct {
	*fetch
	remote   *Remote
	dir      string
	tree     object
	pointers map[bool][]lfsFile // by whether they are needed
}

// Fetch writes the files at the head of a branch, without history.
func (r *Remote) Fetch(ctx context.Context, c Checkout) (commit Commit, err error) {
	f := &fetch{Checkout: c, objects: map[plumbing.Hash]object{}, origin: r, parts: map[bool][]part{}}
	if f.root, err = os.OpenRoot(c.Into); err != nil {
		return commit, err
	}
	defer f.root.Close()
	if f.spool, err = f.root.Create(".git"); err != nil {
		return commit, err
	}
	defer f.root.Remove(".git")
	defer f.spool.Close()
	deadline := time.Now().Add(c.Timeout)
	err = within(ctx, c.Timeout, func(ctx context.Context) error {
		s, err := r.open(ctx)
		if err != nil {
			return err
		}
		head, err := s.Head(c.Branch)
		if err != nil {
			return err
		}
		commit.ID = head.Commit
		return f.download(s, true, head.Object)
	})
	if err != nil {
		return commit, err
	}
	text, err := f.writeCommit(r, "", plumbing.NewHash(commit.ID))
	if err != nil {
		return commit, err
	}
	header, message, _ := strings.Cut(text, "\n\n")
	commit.Subject, _, _ = strings.Cut(message, "\n")
	if _, rest, found := strings.Cut(header, "\nauthor "); found {
		commit.Author = rest[:strings.IndexByte(rest, '>')+1]
	}
	if err := f.fetchParts(ctx, true, time.Until(deadline)); err != nil {
		return commit, err
	}
	// A workspace or a Compose file may use more than its own directory. That gets what is left of the limits.
	return commit, f.fetchParts(ctx, false, min(spareTime, time.Until(deadline)))
}

func (f *fetch) postpone(needed bool, what string, fetch func(context.Context) error) {
	f.parts[needed] = append(f.parts[needed], part{what, fetch})
}

func (f *fetch) fetchParts(ctx context.Context, needed bool, limit time.Duration) error {
	deadline := time.Now().Add(limit)
	for i := 0; i < len(f.parts[needed]) && ctx.Err() == nil; i++ { // a submodule adds its own
		p := f.parts[needed][i]
		f.Say("Fetching " + p.what)
		switch err := within(ctx, max(0, time.Until(deadline).Round(time.Second)), p.fetch); {
		case err != nil && needed:
			return fmt.Errorf("%s: %w", p.what, err)
		case err != nil:
			f.Say(fmt.Sprintf("Warning: going on without %s, outside %s: %v", p.what, f.Needed, err))
		}
	}
	return ctx.Err()
}

// download gets objects with all that they refer to. If shallow is set, that leaves out their history.
func (f *fetch) download(s *session, shallow bool, ids ...string) error {
	var request bytes.Buffer
	encoder := pktline.NewEncoder(&request)
	capabilities := s.acks + " side-band-64k shallow no-progress"
	for _, id := range ids {
		_ = encoder.EncodeString("want " + id + capabilities + "\n")
		capabilities = ""
	}
	if shallow {
		_ = encoder.EncodeString("deepen 1\n")
	}
	_ = encoder.EncodeString(pktline.FlushString, "done\n")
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
	if int64(count)+int64(len(f.objects)) > f.MaxFiles {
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
	if n, err := write(io.MultiWriter(io.NewOffsetWriter(f.spool, f.spooled), hash)); err != nil || n != size {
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
func (f *fetch) eachEntry(tree object, visit func(name string, mode filemode.FileMode, id plumbing.Hash) error) error {
	entries, err := f.read(tree)
	for err == nil && len(entries) > 0 {
		head, rest, _ := bytes.Cut(entries, []byte{0})
		digits, name, _ := strings.Cut(string(head), " ")
		mode, unknown := filemode.New(digits)
		if unknown != nil || len(rest) < len(plumbing.ZeroHash) || strings.Contains(name, "/") {
			return errDamaged
		}
		err = visit(name, mode, plumbing.Hash(rest))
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
	err := f.eachEntry(tree, func(_ string, mode filemode.FileMode, id plumbing.Hash) (err error) {
		var inside extent
		o := f.objects[id]
		if mode == filemode.Dir {
			inside, err = f.measure(o, known)
		}
		sum = extent{sum.files + inside.files + 1, sum.bytes + inside.bytes + o.size}
		if err == nil && (f.written.files+sum.files > f.MaxFiles || f.written.bytes+sum.bytes > f.MaxBytes) {
			return f.tooLarge()
		}
		return err
	})
	known[tree] = sum
	return sum, err
}

// writeCommit writes the files that a commit itself has, and postpones the others. It returns the commit's own text.
func (f *fetch) writeCommit(from *Remote, dir string, id plumbing.Hash) (string, error) {
	text, err := f.read(f.objects[id])
	if err != nil {
		return "", err
	}
	tree, _, _ := strings.Cut(strings.TrimPrefix(string(text), "tree "), "\n")
	m := &module{fetch: f, remote: from, dir: dir, tree: f.objects[plumbing.NewHash(tree)], pointers: map[bool][]lfsFile{}}
	size, err := f.measure(m.tree, map[object]extent{})
	if err != nil {
		return "", err
	}
	f.written = extent{f.written.files + size.files, f.written.bytes + size.bytes}
	if err := m.writeTree(dir, m.tree); err != nil {
		return "", err
	}
	m.postponeLFS()
	return string(text), nil
}

// config reads a file at the module's top, if it has one. It takes that from the commit, and so follows no link.
func (m *module) config(file string) (c config, err error) {
	err = m.eachEntry(m.tree, func(name string, _ filemode.FileMode, id plumbing.Hash) error {
		if name != file {
			return nil
		}
		if m.objects[id].size > maxConfigBytes {
			return invalid("%s is larger than %d KiB", file, maxConfigBytes>>10)
		}
		data, err := m.read(m.objects[id])
		c = parseConfig(data)
		return err
	})
	return c, err
}

func (m *module) writeTree(dir string, tree object) error {
	return m.eachEntry(tree, func(name string, mode filemode.FileMode, id plumbing.Hash) error {
		return m.write(path.Join(dir, name), mode, id)
	})
}

// write replaces nothing, and never writes a pointer of LFS.
func (m *module) write(name string, mode filemode.FileMode, id plumbing.Hash) error {
	o := m.objects[id]
	needed := m.Needed == "" || subpath.Within(name, m.Needed) || subpath.Within(m.Needed, name)
	start, err := m.read(object{kind: o.kind, at: o.at, size: min(o.size, 4096)})
	switch {
	case mode == filemode.Submodule:
		m.postpone(needed, fmt.Sprintf("the submodule %q", name), func(ctx context.Context) error { return m.submodule(ctx, name, id) })
		return m.root.Mkdir(name, 0o755)
	case err != nil:
		return fmt.Errorf("%q: %w", name, err)
	case mode == filemode.Symlink:
		return m.root.Symlink(string(start), name)
	case mode == filemode.Dir:
		if err := m.root.Mkdir(name, 0o755); err != nil {
			return err
		}
		return m.writeTree(name, o)
	case bytes.HasPrefix(start, []byte(lfsPointer)):
		m.pointers[needed] = append(m.pointers[needed], readPointer(name, mode, start))
		return nil
	}
	return m.create(name, mode, io.NewSectionReader(m.spool, o.at, o.size))
}

// create leaves no incomplete file.
func (f *fetch) create(name string, mode filemode.FileMode, content io.Reader) error {
	file, err := f.root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644|os.FileMode(mode&0o111))
	if err != nil {
		return err
	}
	_, err = io.Copy(file, content)
	if err := errors.Join(err, file.Close()); err != nil {
		return errors.Join(err, f.root.Remove(name))
	}
	return nil
}
