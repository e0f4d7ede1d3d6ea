package volume

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/steppe-project/steppe/agent/client/allocdir"
	"github.com/steppe-project/steppe/drivers/storage/untar"
	"github.com/steppe-project/steppe/model"
)

const sharedData = allocdir.Shared + "/data"

// diskParts lists the directories of the ephemeral disk, which an allocation's replacement inherits. sharedData
// comes last, so that HasDisk changes only once all parts have moved.
func diskParts(g *model.TaskGroup) (parts []string) {
	for _, t := range g.Tasks {
		parts = append(parts, filepath.Join(t.Name, allocdir.Local))
	}
	return append(parts, sharedData)
}

// hasPart reports whether part is a real directory. A task or another node may have put a symlink in its place.
func hasPart(dir, part string) bool {
	return !slices.ContainsFunc([]string{filepath.Dir(part), part}, func(name string) bool {
		info, err := os.Lstat(filepath.Join(dir, name))
		return err != nil || !info.IsDir()
	})
}

// HasDisk reports whether an allocation's directory contains all or part of its ephemeral disk.
func HasDisk(dir string) bool { return hasPart(dir, sharedData) }

// MoveDisk moves the parts of an ephemeral disk that the destination does not have yet. It may be repeated after a
// crash.
func MoveDisk(from, to string, g *model.TaskGroup) error {
	for _, part := range diskParts(g) {
		if !hasPart(from, part) || hasPart(to, part) {
			continue
		}
		if err := os.MkdirAll(filepath.Join(to, filepath.Dir(part)), 0o700); err != nil {
			return err
		}
		if err := os.Rename(filepath.Join(from, part), filepath.Join(to, part)); err != nil {
			return err
		}
	}
	return nil
}

// WriteDisk writes a disk as a tar archive, followed by the archive's SHA-256.
func WriteDisk(w io.Writer, dir string, g *model.TaskGroup) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	sum := sha256.New()
	parts := slices.DeleteFunc(diskParts(g), func(part string) bool { return !hasPart(dir, part) })
	if err := Pack(io.MultiWriter(w, sum), root, func(string) bool { return true }, parts...); err != nil {
		return err
	}
	_, err = w.Write(sum.Sum(nil))
	return err
}

// Pack writes directories that have no writer as a tar archive. It leaves out the paths in them that are not wanted, and sockets,
// pipes and devices, which hold no data.
func Pack(w io.Writer, root *os.Root, wanted func(name string) bool, parts ...string) error {
	p := packer{root: root, wanted: wanted, out: tar.NewWriter(w), names: map[uint64]string{}}
	for _, part := range parts {
		if err := p.add(part); err != nil {
			return err
		}
	}
	return p.out.Close()
}

type packer struct {
	root   *os.Root
	wanted func(name string) bool
	out    *tar.Writer
	names  map[uint64]string // first name of each hard-linked file, by inode
}

// add writes a file, or a directory with all below it.
func (p *packer) add(name string) error {
	info, err := p.root.Lstat(name)
	if err != nil {
		return err
	}
	st := info.Sys().(*syscall.Stat_t)
	h := &tar.Header{Name: name, Mode: int64(st.Mode & 0o7777), Uid: int(st.Uid), Gid: int(st.Gid), ModTime: info.ModTime(), Format: tar.FormatPAX}
	switch {
	case info.IsDir():
		h.Typeflag = tar.TypeDir
	case info.Mode()&fs.ModeSymlink != 0:
		h.Typeflag = tar.TypeSymlink
		if h.Linkname, err = p.root.Readlink(name); err != nil {
			return err
		}
	case !info.Mode().IsRegular():
		return nil
	case p.names[st.Ino] != "":
		h.Typeflag, h.Linkname = tar.TypeLink, p.names[st.Ino]
	default:
		h.Typeflag, h.Size = tar.TypeReg, info.Size()
		if st.Nlink > 1 {
			p.names[st.Ino] = name
		}
	}
	if err := p.out.WriteHeader(h); err != nil || h.Linkname != "" {
		return err
	}
	f, err := p.root.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	if !info.IsDir() {
		_, err = io.Copy(p.out, f)
		return err
	}
	children, err := f.Readdirnames(-1)
	for i := 0; err == nil && i < len(children); i++ {
		if child := name + "/" + children[i]; p.wanted(path.Clean(child)) {
			err = p.add(child)
		}
	}
	return err
}

// ReadDisk unpacks the output of WriteDisk into an allocation's directory. It stages the files, and moves them
// into place only after they have been verified and synced.
func ReadDisk(r io.Reader, dir string, g *model.TaskGroup) error {
	stage := filepath.Join(dir, allocdir.Shared, ".incoming")
	defer os.RemoveAll(stage)
	sum := sha256.New()
	if err := Unpack(io.TeeReader(r, sum), stage); err != nil {
		return err
	}
	want, err := io.ReadAll(io.LimitReader(r, sha256.Size+1))
	if err != nil {
		return err
	}
	if !bytes.Equal(want, sum.Sum(nil)) {
		return errors.New("the copy does not match its checksum")
	}
	return MoveDisk(stage, dir, g)
}

// Unpack replaces a directory with the output of Pack, and syncs it.
func Unpack(r io.Reader, stage string) error {
	if err := errors.Join(os.RemoveAll(stage), os.MkdirAll(stage, 0o700)); err != nil {
		return err
	}
	w, err := untar.New(stage)
	if err != nil {
		return err
	}
	defer w.Close()
	w.Strict = os.Geteuid() == 0
	ctx := context.Background() // no cancellation is needed: closing r ends the copy
	err = untar.Each(ctx, r, func(h *tar.Header, data io.Reader) error {
		e, err := untar.Ordinary(h)
		if err != nil {
			return err
		}
		return w.Add(ctx, e, data)
	})
	if err != nil {
		return err
	}
	return w.Commit()
}
