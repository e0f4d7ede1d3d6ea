package artifact

import (
	"archive/tar"
	"archive/zip"
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/drivers/storage/untar"
	"github.com/steppe-project/steppe/internal/compressed"
)

// formats are the archive file extensions, longest first. The extensions that start with "t" are tar archives.
var formats = strings.Fields("tar.gz tar.bz2 tar.xz tar.zst tgz tbz2 txz tzst tar zip gz bz2 xz zst")

// maxPath bounds the name of an entry and the target of a link, as Linux does.
const maxPath = 4096

// compressions has the compression of each format, without its "tar." or "t".
var compressions = map[string]compressed.Format{"gz": compressed.Gzip, "bz2": compressed.Bzip2, "xz": compressed.XZ, "zst": compressed.Zstd}

// budget counts usage against one of the operator's limits.
type budget struct {
	limit, used   int64
	unit, setting string
}

func (b *budget) spend(n int64) error {
	b.used += n
	if b.limit > 0 && b.used > b.limit {
		return fmt.Errorf("it has more than %d %s: the limit is client { artifact { %s } }", b.limit, b.unit, b.setting)
	}
	return nil
}

func (b *budget) Write(p []byte) (int, error) { return len(p), b.spend(int64(len(p))) }

// of returns a reader that charges what is read from r to the budget.
func (b *budget) of(r io.Reader) io.Reader { return io.TeeReader(r, b) }

// format returns the archive format, from the archive option or else the file name. It is "" if the file is not to
// be unpacked.
func (s *source) format() (string, error) {
	option := strings.ToLower(cmp.Or(s.options["archive"], "true"))
	if slices.Contains(formats, option) {
		return option, nil
	}
	on, err := strconv.ParseBool(option)
	if err != nil {
		return "", fmt.Errorf("archive = %q: write false, or one of %s", option, strings.Join(formats, ", "))
	}
	for _, format := range formats {
		if on && strings.HasSuffix(strings.ToLower(s.url.Path), "."+format) {
			return format, nil
		}
	}
	return "", nil
}

// unpacker extracts archive entries into the tree directory.
type unpacker struct {
	root         *untar.Writer
	bytes, files *budget
}

// unpack extracts the downloaded file into the tree directory.
func (s *source) unpack(in *io.SectionReader, mode fs.FileMode) error {
	format, err := s.format()
	if err != nil {
		return err
	}
	if format == "" && os.Rename(download, path.Join(tree, s.name())) == nil {
		return nil // if the rename fails, copy: Landlock ABI 1 forbids cross-directory renames
	}
	root, err := untar.New(tree)
	if err != nil {
		return err
	}
	defer root.Close()
	u := unpacker{root, &budget{limit: s.Config.MaxUnpacked, unit: "bytes", setting: "decompression_size_limit"},
		&budget{limit: int64(s.Config.MaxFiles), unit: "files", setting: "decompression_file_count_limit"}}
	single := &tar.Header{Typeflag: tar.TypeReg, Name: strings.TrimSuffix(s.name(), "."+format), Mode: int64(mode)}
	if err := u.archive(in, format, single); err != nil {
		return fmt.Errorf("cannot unpack it as %s: %w", format, err)
	}
	return errors.Join(root.Finish(), os.Chmod(tree, 0o755))
}

// archive unpacks the archive that in reads. For a format that holds one unnamed file, such as gz, single gives that
// file's name and mode.
func (u unpacker) archive(in *io.SectionReader, format string, single *tar.Header) error {
	if format == "zip" {
		return u.zip(in)
	}
	plain, err := compressions[strings.TrimPrefix(strings.TrimPrefix(format, "tar."), "t")].Open(bufio.NewReader(in))
	if err != nil {
		return err
	}
	defer plain.Close()
	if strings.HasPrefix(format, "t") {
		return u.tar(plain)
	}
	return u.put(single, plain)
}

func (u unpacker) tar(r io.Reader) error {
	err := untar.Each(context.Background(), r, u.put)
	if err == nil {
		_, err = io.Copy(u.bytes, r) // read to the end, so that the decompressor verifies its checksum
	}
	return err
}

func (u unpacker) zip(in *io.SectionReader) error {
	archive, err := zip.NewReader(in, in.Size())
	if err != nil {
		return err
	}
	for _, f := range archive.File {
		content, err := f.Open()
		if err != nil {
			return err
		}
		// Archives made on Windows have backslashes in their paths, and no file modes.
		h := &tar.Header{Typeflag: tar.TypeReg, Name: strings.ReplaceAll(f.Name, `\`, "/"), Mode: int64(cmp.Or(f.Mode().Perm(), 0o644)), ModTime: f.Modified}
		if f.Mode().IsDir() || strings.HasSuffix(h.Name, "/") {
			h.Typeflag = tar.TypeDir
		} else if f.Mode()&fs.ModeSymlink != 0 {
			var target []byte
			target, err = io.ReadAll(io.LimitReader(content, maxPath))
			h.Typeflag, h.Linkname = tar.TypeSymlink, string(target)
		}
		if err := errors.Join(err, u.put(h, content), content.Close()); err != nil {
			return err
		}
	}
	return nil
}

// put writes one entry, without owner and set-id bits.
func (u unpacker) put(h *tar.Header, content io.Reader) error {
	if h.Typeflag == tar.TypeXGlobalHeader {
		return nil
	}
	if len(h.Name) > maxPath {
		return fmt.Errorf("the name of an entry has %d bytes, and the limit is %d", len(h.Name), maxPath)
	}
	name := path.Clean(h.Name)
	if !filepath.IsLocal(name) || h.Typeflag == tar.TypeSymlink && (path.IsAbs(h.Linkname) || !filepath.IsLocal(path.Join(path.Dir(name), h.Linkname))) {
		return fmt.Errorf("the entry %q leads out of the destination", h.Name)
	}
	h.Uid, h.Gid = os.Geteuid(), os.Getegid()
	h.ModTime = cmp.Or(h.ModTime, time.Now())
	h.Mode &= 0o755
	if h.Typeflag == tar.TypeDir {
		h.Mode = 0o755
	}
	e, err := untar.Ordinary(h)
	if err == nil {
		e.Path, err = u.root.Resolve(name)
	}
	if err == nil && e.LinkTo != "" {
		e.LinkTo, err = u.root.Resolve(e.LinkTo)
	}
	if err := errors.Join(err, u.files.spend(1)); err != nil {
		return err
	}
	return u.root.Add(context.Background(), e, u.bytes.of(content))
}
