package upgrade

import (
	"archive/tar"
	"bufio"
	"cmp"
	"compress/gzip"
	"debug/elf"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/klauspost/compress/zstd"
	"github.com/ulikunitz/xz"

	"github.com/steppe-project/steppe/agent/upgrade"
)

const (
	maxBinaryBytes = 1 << 30
	debMagic       = "!<arch>\n"
	rpmMagic       = "\xed\xab\xee\xdb"
)

// release is the new binary for one architecture.
type release struct {
	name, arch, digest, debDigest string
	// listed is set if a file SHA256SUMS has vouched for it.
	listed bool
	// deb is nil unless the file is a package.
	binary, deb *io.SectionReader
}

// openRelease reads a binary, a tarball or a package. Its files stay open until the process ends.
func openRelease(name string) (_ *release, err error) {
	r := &release{name: name}
	if r.digest, err = upgrade.DigestOf(name); err != nil {
		return nil, err
	}
	if r.listed, err = checkSums(name, r.digest); err != nil {
		return nil, err
	}
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	in := bufio.NewReader(whole(f))
	if begins(in, rpmMagic) {
		return nil, fmt.Errorf("%s is an RPM package: install it on one machine after the other, the servers first. "+
			"Or give the tarball, after which rpm goes on listing the old version", name)
	}
	if begins(in, debMagic) {
		r.deb, r.debDigest = whole(f), r.digest
		in, err = packageData(in)
	}
	if err == nil && !begins(in, elf.ELFMAG) {
		if f, err = extract(in); err == nil {
			r.digest, err = upgrade.DigestOf(fmt.Sprint("/proc/self/fd/", f.Fd()))
		}
	}
	if err == nil {
		r.binary = whole(f)
		r.arch, err = architecture(r.binary)
	}
	if errors.As(err, new(*fs.PathError)) {
		return nil, fmt.Errorf("cannot unpack %s: %w", name, err)
	} else if err != nil {
		return nil, fmt.Errorf("%s is damaged, or is not a binary, tarball or package of Steppe for Linux: %w", name, err)
	}
	return r, nil
}

func whole(f *os.File) *io.SectionReader {
	size, _ := f.Seek(0, io.SeekEnd) // what cannot seek is empty, and is refused as that
	return io.NewSectionReader(f, 0, size)
}

func begins(in *bufio.Reader, magic string) bool {
	head, _ := in.Peek(len(magic))
	return string(head) == magic
}

func checkSums(name, digest string) (listed bool, err error) {
	sums := filepath.Join(filepath.Dir(name), "SHA256SUMS")
	text, err := os.ReadFile(sums)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	for line := range strings.Lines(string(text)) {
		want, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		if filepath.Base(strings.TrimLeft(file, " *")) != filepath.Base(name) {
			continue
		}
		if !strings.EqualFold(want, digest) {
			return false, fmt.Errorf("%s is damaged: its SHA-256 is not the one in %s. Fetch it again", name, sums)
		}
		return true, nil
	}
	return false, cmp.Or(err, fmt.Errorf("%s does not list %s: fetch the one of that release, or move it away", sums, filepath.Base(name)))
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

// extract copies the binary of a tar archive into a file without a name.
func extract(in *bufio.Reader) (_ *os.File, err error) {
	var plain io.Reader = in
	switch {
	case begins(in, "\x1f\x8b"):
		plain, err = gzip.NewReader(in)
	case begins(in, "\xfd7zXZ"):
		plain, err = xz.NewReader(in)
	case begins(in, "\x28\xb5\x2f\xfd"):
		plain, err = zstd.NewReader(in, zstd.WithDecoderConcurrency(1))
	}
	if err != nil {
		return nil, err
	}
	for archive := tar.NewReader(plain); ; {
		h, err := archive.Next()
		if err != nil {
			return nil, fmt.Errorf("usr/bin/steppe was not found in it (%w)", err)
		}
		if !strings.HasSuffix("/"+h.Name, "/usr/bin/steppe") || h.Size > maxBinaryBytes {
			continue
		}
		f, err := os.CreateTemp("", "steppe-upgrade-")
		if err != nil {
			return nil, err
		}
		removeErr := os.Remove(f.Name())
		_, copyErr := io.Copy(f, archive)
		_, err = io.Copy(io.Discard, io.LimitReader(plain, maxBinaryBytes)) // the checksum of the compression comes last
		return f, cmp.Or(removeErr, copyErr, err)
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
