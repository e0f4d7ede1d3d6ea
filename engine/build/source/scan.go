package source

import (
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/moby/patternmatcher"

	"github.com/steppe-project/steppe/internal/confine"
)

const (
	maxLeftOut = 10
	// Each path is compared with each pattern. Beyond manyPatterns, their product is limited to a few seconds' work.
	manyPatterns   = 1000
	maxComparisons = 10_000_000
)

// Options adjust a Scan.
type Options struct {
	// Dockerfile is its path. A file beside it, with .dockerignore added to the name, replaces the directory's own.
	Dockerfile string
	// Ignore has patterns that come before those of .dockerignore.
	Ignore []string
	// Selection has the lists of a project.toml. For Buildpacks, they take the place of .dockerignore.
	Selection  *Selection
	Buildpacks bool
	// Secrets are files that stay out. Those of Settings must do so by a rule, because later builds are not told of them.
	Secrets, Settings []string
	// Site is set for a static site.
	Site *Site
	// CacheDir keeps the hashes between scans. Without it, every file is read.
	CacheDir string
}

// Context is a directory as it was scanned.
type Context struct {
	Files int
	Bytes int64
	// LeftOut has the first few paths that are missing although no pattern says so: secrets, .git, sockets and devices.
	LeftOut []string
	// Withheld has the paths that stay out of a Site, each with its reason.
	Withheld []string
	// Digest covers names, modes and contents, but no times.
	Digest   string
	Manifest []byte
	dir      string
}

type scanner struct {
	*Context
	*rules
	site                 *siteScanner
	cache                *cache
	entries, comparisons int
	buffer               []byte

	secrets, settings []string
	selection         *Selection
}

// Scan lists and hashes a build context. It follows no link below dir.
func Scan(ctx context.Context, dir string, o Options) (*Context, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return nil, err
	}
	if err := confine.Check(dir); err != nil {
		return nil, err
	}
	r, err := readRules(dir, o)
	if err != nil {
		return nil, err
	}
	c := &Context{dir: dir, Manifest: append([]byte(magic), 0, 0, 0, 0)}
	s := &scanner{Context: c, rules: r, cache: openCache(o.CacheDir, dir), buffer: make([]byte, bufferBytes)}
	s.secrets, s.settings = namesIn(dir, o.Secrets), namesIn(dir, o.Settings)
	s.selection = o.Selection
	if s.site, err = newSiteScanner(dir, o.Site); err != nil {
		return nil, err
	}
	if err := s.walk(ctx, ".", patternmatcher.MatchInfo{}); err != nil {
		return nil, err
	}
	s.cache.save()
	binary.BigEndian.PutUint32(c.Manifest[len(magic):], uint32(len(c.Manifest)-headerBytes))
	digest := sha256.New()
	err = eachEntry(bytes.NewReader(c.Manifest), func(_ int, e *entry) error {
		e.ModTime = 0
		_, err := digest.Write(e.appendTo(s.buffer[:0]))
		return err
	})
	c.Digest = fmt.Sprintf("sha256:%x", digest.Sum(nil))
	return c, err
}

func (s *scanner) walk(ctx context.Context, dir string, parent patternmatcher.MatchInfo) error {
	children, err := os.ReadDir(filepath.Join(s.dir, dir))
	if err != nil {
		return err
	}
	if err := s.site.enter(dir); err != nil {
		return err
	}
	defer s.site.leave()
	if patterns := len(s.ignored.Patterns()) + s.site.patterns() + s.selection.patterns(); patterns > manyPatterns {
		s.comparisons += patterns * len(children)
		if s.comparisons > maxComparisons {
			return fmt.Errorf("%d patterns of files to ignore are too many for so many files: use at most %d, by naming directories or with *",
				patterns, manyPatterns)
		}
	}
	for _, child := range children {
		if err := s.visit(ctx, path.Join(dir, child.Name()), child, parent); err != nil {
			return err
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
	}
	return nil
}

func (s *scanner) visit(ctx context.Context, name string, d fs.DirEntry, parent patternmatcher.MatchInfo) error {
	ignored, matches, err := s.ignored.MatchesUsingParentResults(name, parent)
	if err != nil || ignored && !(d.IsDir() && s.reachesInto(name)) {
		return err
	}
	chosen, enter := s.selection.judge(name, d.IsDir())
	if !enter {
		return nil
	}
	keep := d.Type()&(fs.ModeSocket|fs.ModeDevice|fs.ModeNamedPipe) == 0
	switch {
	case !keep || slices.ContainsFunc(s.exceptions, func(e []string) bool { return strings.Join(e, "/") == name }):
	case private(s.dir, name):
		keep, err = s.allowed.MatchesOrParentMatches(name)
	case slices.Contains(s.settings, name):
		return fmt.Errorf("%s has the app's variables, and could end up in its image: list it in .dockerignore, or move it out of the directory", name)
	case slices.Contains(s.secrets, name):
		keep = false
	case !ignored:
		if out, err := s.withheld(name, d); out || err != nil {
			return err
		}
	}
	if !keep {
		if !ignored && len(s.LeftOut) < maxLeftOut {
			s.LeftOut = append(s.LeftOut, name)
		}
		return err
	}
	length, entries := len(s.Manifest), s.entries
	if err := s.add(name, d); err != nil || !d.IsDir() {
		return err
	}
	err = s.walk(ctx, name, matches)
	if (ignored || !chosen) && s.entries == entries+1 { // no pattern has let in anything inside
		s.Manifest, s.entries = s.Manifest[:length], entries
	}
	return err
}

// withheld reports whether a path stays out of a Site. A ! line of .dockerignore that names it, with or without *, lets it in.
func (s *scanner) withheld(name string, d fs.DirEntry) (bool, error) {
	asked := func(pattern []string) bool {
		last := pattern[len(pattern)-1]
		return strings.Trim(last, "*") != "" && matchElements(pattern, strings.Split(name, "/"))
	}
	if s.site == nil || slices.ContainsFunc(s.exceptions, asked) {
		return false, nil
	}
	why, err := s.site.withhold(name, d)
	if why != "" && d.Name()[0] != '.' {
		s.Withheld = append(s.Withheld, name+" ("+why+")")
	}
	return why != "", err
}

func (s *scanner) add(name string, d fs.DirEntry) error {
	info, err := d.Info()
	if err != nil {
		return err
	}
	e := entry{path: name, record: record{Mode: info.Mode() & (fs.ModeDir | fs.ModeSymlink | permissions)}}
	if runtime.GOOS == "windows" { // it has no bit for programs, so Docker sets it on all files
		e.Mode = e.Mode.Type() | 0o755
	}
	if e.Mode.IsRegular() {
		e.Size, e.ModTime = info.Size(), info.ModTime().Unix()
		s.Files++
		s.Bytes += e.Size
	}
	s.entries++
	if err := checkLimits(s.entries, s.Bytes); err != nil {
		return fmt.Errorf("at %s, %w", name, err)
	}
	if e.Mode.IsRegular() {
		e.Sum, err = s.cache.sum(filepath.Join(s.dir, name), info, s.buffer)
	} else if !e.Mode.IsDir() {
		e.target, err = os.Readlink(filepath.Join(s.dir, name))
		e.target = filepath.ToSlash(e.target)
	}
	s.Manifest = e.appendTo(s.Manifest)
	if len(s.Manifest) > MaxManifestBytes {
		return fmt.Errorf("the list of files is larger than %d MiB: list what the build does not need in .dockerignore", MaxManifestBytes>>20)
	}
	return err
}

// Size returns how much Send will write for a node's answer.
func (c *Context) Size(wanted []byte) (files int, size int64) {
	_ = eachWanted(bytes.NewReader(c.Manifest), wanted, func(e *entry) error { // Scan has read the same bytes
		files++
		size += e.Size
		return nil
	})
	return files, size
}

// Send writes the files that a node's Offer has asked for.
func (c *Context) Send(w io.Writer, wanted []byte) error {
	out := bufio.NewWriterSize(w, bufferBytes)
	buffer := make([]byte, bufferBytes)
	err := eachWanted(bytes.NewReader(c.Manifest), wanted, func(e *entry) error {
		sum, err := transferFile(out, filepath.Join(c.dir, e.path), e.Size, buffer)
		if err == nil && sum != e.Sum {
			return fmt.Errorf("%s changed during the upload: try again, or list it in .dockerignore", e.path)
		}
		return err
	})
	if err != nil {
		return err
	}
	return out.Flush()
}
