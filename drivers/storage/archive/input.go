//go:build linux

package archive

import (
	"bufio"
	"bytes"
	"errors"
	"io"

	"github.com/klauspost/compress/gzip"

	"github.com/steppe-project/steppe/drivers/storage/tree"
	"github.com/steppe-project/steppe/internal/compressed"
)

const (
	// maxTrailingBytes bounds the zeros after the end mark. Programs pad to at most a few megabytes.
	maxTrailingBytes = 16 << 20
	// magicOffset is where the header of a tar entry says "ustar".
	magicOffset = 257
)

// decompress returns a reader for the tar archive in r.
func decompress(r *bufio.Reader) (io.ReadCloser, error) {
	head, err := r.Peek(magicOffset + len("ustar"))
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	switch {
	case len(head) == 0:
		return nil, invalid("the archive is empty")
	case len(head) > magicOffset && string(head[magicOffset:]) == "ustar": // plain tar, even if its first file name looks like a compression header
		return io.NopCloser(r), nil
	case bytes.HasPrefix(head, []byte("PK\x03\x04")):
		return nil, invalid("this is a zip file; unpack it, and make a tar archive of its files")
	case bytes.HasPrefix(head, []byte("\xff\xfe")):
		return nil, invalid("the archive was saved as UTF-16 text, as > does in PowerShell, and is ruined; have it written to a file directly")
	}
	format, err := compressed.Detect(r)
	if err != nil {
		return nil, err
	}
	if format == compressed.Bzip2 || format == compressed.XZ {
		return nil, invalid("the archive is compressed with bzip2 or xz; pipe it through bzcat or xzcat")
	}
	return format.Open(r)
}

// wholeReader turns EOF into an error, to detect truncation. archive/tar accepts an archive that ends between two entries, and
// never reads past the end marker of a complete one.
type wholeReader struct{ io.Reader }

func (r wholeReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	if errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	if n > 0 && errors.Is(err, io.ErrUnexpectedEOF) {
		err = nil // if there is a next Read, it reports the error
	}
	return n, err
}

// readTrailer reads the data after the end-of-archive marker, so that the compression's trailing checksum is verified.
func readTrailer(r io.Reader, buffer []byte) error {
	for total := 0; total <= maxTrailingBytes; {
		n, err := r.Read(buffer)
		total += n
		switch {
		case !tree.AllZero(buffer[:n]):
			return invalid("more data follows the end of the archive; import one archive at a time")
		case errors.Is(err, io.EOF), errors.Is(err, gzip.ErrHeader): // what follows the compressed stream is no part of the archive
			return nil
		case err != nil:
			return err
		}
	}
	return invalid("more than %d MiB of zeros follow the end of the archive, so a part of it is probably wiped", maxTrailingBytes>>20)
}
