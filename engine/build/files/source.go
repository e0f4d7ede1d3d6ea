//go:build linux

// Package files carries out COPY, ADD and WORKDIR.
//
// Sources and destinations are untrusted trees that nobody else changes meanwhile. Links in either are resolved as if that
// tree were the root of the file system, so nothing outside of them is read or written.
package files

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	securejoin "github.com/cyphar/filepath-securejoin"
	"github.com/moby/patternmatcher"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/storage/tree"
	"github.com/steppe-project/steppe/internal/dockerfile"
)

const (
	// capabilities is the one extended attribute that is copied. Others could give orders to overlayfs.
	capabilities = "security.capability"
	// maxMatches bounds a wildcard, since links can make the paths of a small tree endless.
	maxMatches = 250_000
)

// Source is a tree to copy from.
type Source struct {
	Dir string
	// Context is set for a build context, whose files become root's. Those of a stage keep their owners.
	Context bool
	// Sum may know the SHA-256 of the file at a path relative to Dir.
	Sum func(name string) ([sha256.Size]byte, bool)
}

// Resolve returns the place on this machine of a path in the source, which must exist.
func (s Source) Resolve(name string) (string, error) {
	place, err := securejoin.SecureJoin(s.Dir, path.Join("/", name))
	if err == nil {
		_, err = os.Lstat(place)
	}
	switch {
	case err == nil:
		return place, nil
	case errors.Is(err, unix.ELOOP):
		return "", fmt.Errorf("%q is a link that leads in a circle", name)
	case !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, unix.ENOTDIR):
		return "", err
	case !s.Context:
		return "", fmt.Errorf("%q is not in the stage or image that it is copied from, where paths begin at /", name)
	case strings.HasPrefix(path.Clean(name), "../"):
		return "", fmt.Errorf("%q is outside the build context: build the directory above, and name the Dockerfile with -f", name)
	}
	for link := path.Join("/", name); link != "/"; link = path.Dir(link) {
		parent, err := securejoin.SecureJoin(s.Dir, path.Dir(link))
		if err != nil {
			return "", err
		}
		if target, err := os.Readlink(filepath.Join(parent, path.Base(link))); err == nil {
			return "", fmt.Errorf("%q is not in the build context: %s is a link to %s, and no link is followed out of the context", name, link[1:], target)
		}
	}
	return "", fmt.Errorf("%q is not in the build context: check its spelling, or if it was left out and may be in the image, add !%s to .dockerignore",
		name, path.Clean(name))
}

// match is a file or directory that a source of a COPY names.
type match struct {
	place string // on this machine
	// name is its path below a destination that is a directory.
	name  string
	isDir bool
}

func (s Source) matches(c *dockerfile.Copy) (found []match, err error) {
	patterns := c.Sources
	if c.URL != "" {
		patterns = []string{"*"}
	}
	for _, pattern := range patterns {
		names, err := s.glob(pattern, c.Parents)
		if err != nil {
			return nil, err
		}
		for _, name := range names {
			place, err := s.Resolve(name)
			if err != nil {
				return nil, err
			}
			m := match{place: place, name: path.Base(path.Join("/", name)), isDir: isDir(place)}
			if c.Parents {
				m.name = afterPivot(pattern, name)
			} else if m.isDir {
				m.name = "."
			}
			found = append(found, m)
		}
	}
	return found, nil
}

func isDir(place string) bool {
	info, err := os.Lstat(place)
	return err == nil && info.IsDir()
}

func elements(name string) []string {
	return strings.FieldsFunc(path.Join("/", name), func(r rune) bool { return r == '/' })
}

// afterPivot returns the part of a name that --parents keeps: all of it, or what follows /./ in the pattern.
func afterPivot(pattern, name string) string {
	kept := elements(name)
	if before, _, ok := strings.Cut(pattern, "/./"); ok {
		kept = kept[min(len(elements(before)), len(kept)):]
	}
	return path.Clean(path.Join(kept...))
}

// glob expands wildcards, which may match nothing. If deep is set, ** stands for any number of directories.
func (s Source) glob(pattern string, deep bool) ([]string, error) {
	if !strings.ContainsAny(pattern, "*?[") {
		return []string{pattern}, nil
	}
	if _, err := path.Match(pattern, ""); err != nil {
		return nil, fmt.Errorf("%q: %w", pattern, err)
	}
	names := []string{"."}
	for _, element := range elements(pattern) {
		var next []string
		descend := deep && element == "**"
		for i := 0; i < len(names); i++ {
			place, err := s.Resolve(names[i])
			if err != nil || !isDir(place) {
				continue
			}
			children, err := os.ReadDir(place)
			if err != nil {
				return nil, err
			}
			for _, child := range children {
				if descend && child.IsDir() {
					names = append(names, path.Join(names[i], child.Name()))
				} else if ok, _ := path.Match(element, child.Name()); ok && !descend {
					next = append(next, path.Join(names[i], child.Name()))
				}
			}
			if max(len(names), len(next)) > maxMatches {
				return nil, fmt.Errorf("%q matches more than %d paths: copy their directory", pattern, maxMatches)
			}
		}
		if !descend {
			names = next
		}
	}
	return names, nil
}

// walk visits a match and all below it that is not excluded. An entry's Path begins with the match's name.
func (s Source) walk(ctx context.Context, m match, exclude []string, visit func(place string, e *tree.Entry) error) error {
	excluded, err := patternmatcher.New(exclude)
	if err != nil {
		return fmt.Errorf("--exclude: %w", err)
	}
	firstNames := map[[2]uint64]string{}
	return filepath.WalkDir(m.place, func(place string, d fs.DirEntry, err error) error {
		if err := cmp.Or(err, context.Cause(ctx)); err != nil || d.Type() == fs.ModeSocket {
			return err
		}
		name := path.Join(m.name, place[len(m.place):])
		if skip, err := excluded.MatchesOrParentMatches(name); err != nil || skip && name != "." {
			return err
		}
		var st unix.Stat_t
		if err := unix.Lstat(place, &st); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		e, err := s.describe(place, &st)
		if err != nil {
			return err
		}
		e.Path = name
		if inode := [2]uint64{st.Dev, st.Ino}; e.HasData() && st.Nlink > 1 && firstNames[inode] == "" {
			firstNames[inode] = name
		} else if e.HasData() {
			e.LinkTo = firstNames[inode]
		}
		return visit(place, e)
	})
}

func (s Source) describe(place string, st *unix.Stat_t) (e *tree.Entry, err error) {
	e = &tree.Entry{Mode: st.Mode, ModTime: st.Mtim.Nano()}
	if e.Type() == tree.TypeSymlink {
		e.Target, err = os.Readlink(place)
	}
	if !s.Context {
		e.UID, e.GID = st.Uid, st.Gid
		var value [64]byte
		if n, err := unix.Lgetxattr(place, capabilities, value[:]); err == nil {
			e.Xattrs = []tree.Xattr{{Name: capabilities, Value: slices.Clone(value[:n])}}
		}
	}
	return e, err
}

// Hash returns a key for all that Copy would take from the instruction and the source, apart from modification times.
func Hash(ctx context.Context, s Source, c *dockerfile.Copy) (string, error) {
	found, err := s.matches(c)
	if err != nil {
		return "", err
	}
	h := sha256.New()
	fmt.Fprintf(h, "%q %q %q %q %t\n", c.Inline, c.Dest, c.Chown, c.Chmod, c.Unpack)
	buffer := make([]byte, 128<<10)
	for _, m := range found {
		err := s.walk(ctx, m, c.Exclude, func(place string, e *tree.Entry) (err error) {
			var sum []byte
			if e.HasData() {
				sum, err = s.sum(place, buffer)
			}
			fmt.Fprintf(h, "%t %q %o %d %d %q %q %q %x\n", m.isDir, e.Path, e.Mode, e.UID, e.GID, e.Target, e.LinkTo, e.Xattrs, sum)
			return err
		})
		if err != nil {
			return "", err
		}
	}
	return hex.EncodeToString(h.Sum(nil)), nil
}

func (s Source) sum(place string, buffer []byte) ([]byte, error) {
	if name, err := filepath.Rel(s.Dir, place); err == nil && s.Sum != nil {
		if sum, ok := s.Sum(name); ok {
			return sum[:], nil
		}
	}
	f, err := os.Open(place)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	h := sha256.New()
	_, err = io.CopyBuffer(h, struct{ io.Reader }{f}, buffer) // the file's own WriteTo would allocate a buffer
	return h.Sum(nil), err
}
