package binaries

import (
	"archive/tar"
	"bufio"
	"cmp"
	"crypto/sha256"
	"debug/elf"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/internal/compressed"
)

const (
	maxBinaryBytes = 1 << 30
	debMagic       = "!<arch>\n"
	rpmMagic       = "\xed\xab\xee\xdb"
)

// A File has the binary for one architecture.
type File struct {
	Name, Arch string
	// Digest is the SHA-256 of Binary, and WholeDigest that of the file as it was given.
	Digest, WholeDigest string
	// Package is nil unless the file is a Debian package.
	Binary, Package *io.SectionReader
}

// Open reads a binary, a tarball or a package, which stays open until the set is closed. It does not add the file to the set.
func (s *Set) Open(name string) (*File, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	s.closers = append(s.closers, func() { _ = f.Close() }) // it was only read
	return s.unpack(name, f)
}

// Read is like Open for a download, which it closes.
func (s *Set) Read(name string, content io.ReadCloser) (*File, error) {
	defer content.Close()
	f, err := s.spool(content)
	if err != nil {
		return nil, fmt.Errorf("cannot download %s: %w", name, err)
	}
	return s.unpack(name, f)
}

// spool copies into a temporary file.
func (s *Set) spool(content io.Reader) (*os.File, error) {
	f, err := os.CreateTemp("", "steppe-binary-")
	if err != nil {
		return nil, err
	}
	named := os.Remove(f.Name()) != nil // Windows removes no file that is open
	s.closers = append(s.closers, func() {
		_ = f.Close() // its content is not needed any more
		if named {
			_ = os.Remove(f.Name())
		}
	})
	_, err = io.Copy(f, io.LimitReader(content, maxBinaryBytes))
	return f, err
}

func (s *Set) unpack(name string, f *os.File) (_ *File, err error) {
	r := &File{Name: name}
	if r.WholeDigest, err = digestOf(f); err != nil {
		return nil, err
	}
	r.Digest = r.WholeDigest
	in := bufio.NewReader(whole(f))
	if begins(in, rpmMagic) {
		return nil, fmt.Errorf("%s is an RPM package: install it on one machine after the other, the servers first. "+
			"Or give the tarball, after which rpm goes on listing the old version", name)
	}
	if begins(in, debMagic) {
		r.Package = whole(f)
		in, err = packageData(in)
	}
	if err == nil && !begins(in, elf.ELFMAG) {
		if f, err = s.extract(in); err == nil {
			r.Digest, err = digestOf(f)
		}
	}
	if err == nil {
		r.Binary = whole(f)
		r.Arch, err = architecture(r.Binary)
	}
	if errors.As(err, new(*fs.PathError)) {
		return nil, fmt.Errorf("cannot unpack %s: %w", name, err)
	} else if err != nil {
		return nil, fmt.Errorf("%s is damaged, or is not a binary, tarball or package of Steppe for Linux: %w", name, err)
	}
	return r, nil
}

func digestOf(f *os.File) (string, error) {
	sum := sha256.New()
	_, err := io.Copy(sum, whole(f))
	return hex.EncodeToString(sum.Sum(nil)), err
}

func whole(f *os.File) *io.SectionReader {
	size, _ := f.Seek(0, io.SeekEnd) // what cannot seek is empty, and is refused as that
	return io.NewSectionReader(f, 0, size)
}

func begins(in *bufio.Reader, magic string) bool {
	head, _ := in.Peek(len(magic))
	return string(head) == magic
}

// packageData finds the archive of a package's files. See deb(5).
func packageData(in *bufio.Reader) (*bufio.Reader, error) {
	var header [60]byte
	for skip := len(debMagic); ; {
		_, skipErr := in.Discard(skip)
		_, readErr := io.ReadFull(in, header[:])
		size, err := strconv.Atoi(strings.TrimSpace(string(header[48:58])))
		if err := cmp.Or(skipErr, readErr, err); err != nil {
			return nil, err
		}
		if strings.HasPrefix(string(header[:]), "data.tar") {
			return bufio.NewReader(io.LimitReader(in, int64(size))), nil
		}
		skip = size + size%2
	}
}

// extract copies the binary of a tar archive into a temporary file.
func (s *Set) extract(in *bufio.Reader) (_ *os.File, err error) {
	plain, err := compressed.Open(in)
	if err != nil {
		return nil, err
	}
	defer plain.Close()
	for archive := tar.NewReader(plain); ; {
		h, err := archive.Next()
		if err != nil {
			return nil, fmt.Errorf("usr/bin/steppe was not found in it (%w)", err)
		}
		if !strings.HasSuffix("/"+h.Name, "/usr/bin/steppe") || h.Size > maxBinaryBytes {
			continue
		}
		f, err := s.spool(archive)
		if err != nil {
			return nil, err
		}
		_, err = io.Copy(io.Discard, io.LimitReader(plain, maxBinaryBytes)) // the checksum of the compression comes last
		return f, err
	}
}

func architecture(f *io.SectionReader) (string, error) {
	var h elf.Header64
	err := binary.Read(io.NewSectionReader(f, 0, f.Size()), binary.LittleEndian, &h)
	arch := map[elf.Machine]string{elf.EM_X86_64: "amd64", elf.EM_AARCH64: "arm64"}[elf.Machine(h.Machine)]
	switch {
	case err != nil || h.Shoff+uint64(h.Shnum)*uint64(h.Shentsize) > uint64(f.Size()) && arch != "":
		return "", errors.New("the binary is cut short")
	case arch == "":
		return "", errors.New("the binary is for neither amd64 nor arm64")
	}
	return arch, nil
}
