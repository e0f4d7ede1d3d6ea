// Package binaries finds Steppe's binary for Linux in what users have at hand: the binary itself, a tarball, a package, or the folder or
// URL of a release. It checks the files against SHA256SUMS, and works on every system that the command line is built for.
package binaries

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
)

const (
	sumsFile     = "SHA256SUMS"
	maxSumsBytes = 1 << 20
)

// Architectures are those that agents are built for.
var Architectures = []string{"amd64", "arm64"}

// A Set holds at most one file for each architecture.
type Set struct {
	// Files are by architecture.
	Files map[string]*File
	// Packages prefers a release's Debian packages to its tarballs.
	Packages bool
	// Say tells the user what was found.
	Say func(format string, args ...any)

	closers []func()
}

// Close closes the files, and removes those that were unpacked or downloaded.
func (s *Set) Close() {
	for _, c := range s.closers {
		c()
	}
}

// Add reads a file, or the files that a release's folder or URL has for some architectures.
func (s *Set) Add(ctx context.Context, source string, architectures []string) error {
	if strings.HasPrefix(source, "https://") || strings.HasPrefix(source, "http://") {
		return s.addURL(ctx, source, architectures)
	}
	if info, err := os.Stat(source); err != nil || !info.IsDir() {
		return s.addFile(source)
	}
	sums, err := os.ReadFile(filepath.Join(source, sumsFile))
	if err != nil {
		return fmt.Errorf("%s is not the folder of a release: %w. Name a file in it instead", source, err)
	}
	names, err := s.choose(source, string(sums), architectures, func(name string) bool {
		_, err := os.Stat(filepath.Join(source, name))
		return err == nil
	})
	for _, name := range names {
		if err := s.addFile(filepath.Join(source, name)); err != nil {
			return err
		}
	}
	return err
}

// choose picks from SHA256SUMS the file of each architecture that has one.
func (s *Set) choose(source, sums string, architectures []string, exists func(name string) bool) (names []string, err error) {
	kinds := []string{`steppe-[0-9a-z.-]+-linux-%s\.tar\.gz`, `steppe_[0-9a-z.-]+_%s\.deb`}
	if s.Packages {
		kinds[0], kinds[1] = kinds[1], kinds[0]
	}
	for _, arch := range architectures {
		var found []string
		for i := 0; i < len(kinds) && len(found) == 0; i++ {
			for _, m := range regexp.MustCompile(`(?m)^[0-9a-fA-F]{64} [ *](`+fmt.Sprintf(kinds[i], arch)+`)\r?$`).FindAllStringSubmatch(sums, -1) {
				if exists(m[1]) {
					found = append(found, m[1])
				}
			}
		}
		if len(found) > 1 {
			return nil, fmt.Errorf("%s has several versions (%s): name one release", source, strings.Join(found, ", "))
		}
		names = append(names, found...)
	}
	if len(names) == 0 {
		return nil, fmt.Errorf("%s has no tarball or package of Steppe for Linux on %s that its SHA256SUMS lists", source, strings.Join(architectures, " or "))
	}
	return names, nil
}

func (s *Set) addFile(name string) error {
	f, err := s.Open(name)
	if err != nil {
		return err
	}
	switch sums, err := os.ReadFile(filepath.Join(filepath.Dir(name), sumsFile)); {
	case errors.Is(err, os.ErrNotExist):
		return s.keep(f, "has no SHA256SUMS beside it")
	case err != nil:
		return err
	default:
		return s.keepListed(f, string(sums), filepath.Join(filepath.Dir(name), sumsFile), filepath.Base(name))
	}
}

func (s *Set) keepListed(f *File, sums, where, name string) error {
	for line := range strings.Lines(sums) {
		want, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		if filepath.Base(strings.TrimLeft(file, " *")) != name {
			continue
		}
		if !strings.EqualFold(want, f.WholeDigest) {
			return fmt.Errorf("%s is damaged: its SHA-256 is not the one in %s. Fetch it again", f.Name, where)
		}
		return s.keep(f, "matches SHA256SUMS")
	}
	return fmt.Errorf("%s does not list %s: fetch the one of that release, or move it away", where, name)
}

func (s *Set) keep(f *File, checked string) error {
	if other := s.Files[f.Arch]; other != nil {
		return fmt.Errorf("%s and %s are both for %s: give one of them", other.Name, f.Name, f.Arch)
	}
	s.Put(f)
	s.Say("%s is for %s, and %s.", f.Name, f.Arch, checked)
	return nil
}

// Put makes f the file of its architecture.
func (s *Set) Put(f *File) {
	seq.Put(&s.Files, f.Arch, f)
}

func (s *Set) addURL(ctx context.Context, source string, architectures []string) error {
	folder, err := url.Parse(source)
	if err != nil {
		return errors.New("the URL of the release is not valid") // the error would quote a password
	}
	if folder.Scheme == "http" {
		s.Say("Warning: without https, anybody on the way can replace the release and its checksums.")
	}
	body, err := get(ctx, folder.JoinPath(sumsFile))
	if err != nil {
		return fmt.Errorf("%w. Give the URL of the folder that has a release's files", err)
	}
	defer body.Close()
	sums, err := io.ReadAll(io.LimitReader(body, maxSumsBytes))
	if err != nil {
		return fmt.Errorf("%s: %w", folder.JoinPath(sumsFile).Redacted(), err)
	}
	names, err := s.choose(folder.Redacted(), string(sums), architectures, func(string) bool { return true })
	for _, name := range names {
		at := folder.JoinPath(name)
		s.Say("Downloading %s", at.Redacted())
		body, err := get(ctx, at)
		if err != nil {
			return err
		}
		f, err := s.Read(name, body)
		if err != nil {
			return err
		}
		if err := s.keepListed(f, string(sums), folder.JoinPath(sumsFile).Redacted(), name); err != nil {
			return err
		}
	}
	return err
}

func get(ctx context.Context, at *url.URL) (io.ReadCloser, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, at.String(), nil)
	if err != nil {
		return nil, err
	}
	request.Header.Set("Accept-Encoding", "identity") // some servers call a tarball gzip-encoded, and it must stay as it is
	client := http.Client{CheckRedirect: func(next *http.Request, via []*http.Request) error {
		if len(via) >= 10 || next.URL.Scheme != "https" && at.Scheme == "https" {
			return errors.New("it is redirected too often, or away from https")
		}
		return nil
	}}
	response, err := client.Do(request)
	if err != nil {
		return nil, err
	}
	if response.StatusCode != http.StatusOK {
		return nil, errors.Join(fmt.Errorf("%s answers with the status %d", at.Redacted(), response.StatusCode), response.Body.Close())
	}
	return response.Body, nil
}
