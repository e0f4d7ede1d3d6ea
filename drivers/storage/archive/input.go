//go:build linux

package archive

import (
	"bufio"
	"bytes"
	"errors"
	"io"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"

	"github.com/steppe-project/steppe/drivers/storage/tree"
)

const (
	// maxZstdWindow is what the program zstd accepts by default.
	maxZstdWindow = 128 << 20
	// maxTrailingBytes bounds the zeros after the end mark. Programs pad to at most a few megabytes.
	maxTrailingBytes = 16 << 20
	// magicOffset is where the header of a tar entry says "ustar".
	magicOffset = 257
)

// decompress returns a reader for the tar archive in r, and a function that frees the decompressor.
func decompress(r *bufio.Reader) (io.Reader, func(), error) {
	head, err := r.Peek(magicOffset + len("ustar"))
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, nil, err
	}
	begins := func(magic string) bool { return bytes.HasPrefix(head, []byte(magic)) }
	switch {
	case len(head) == 0:
		return nil, nil, invalid("the archive is empty")
	case len(head) > magicOffset && string(head[magicOffset:]) == "ustar": // plain tar, even if its first file name looks like a compression header
	case begins("\x1f\x8b"):
		z, err := gzip.NewReader(r)
		return z, func() {}, err
	case begins("\x28\xb5\x2f\xfd"), begins("\x50\x2a\x4d\x18"): // pzstd output begins with a skippable frame
		z, err := zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxZstdWindow))
		return z, z.Close, err
	case begins("BZh"), begins("\xfd7zXZ\x00"):
		return nil, nil, invalid("the archive is compressed with bzip2 or xz; pipe it through bzcat or xzcat")
	case begins("PK\x03\x04"):
		return nil, nil, invalid("this is a zip file; unpack it, and make a tar archive of its files")
	case begins("\xff\xfe"):
		return nil, nil, invalid("the archive was saved as UTF-16 text, as > does in PowerShell, and is ruined; have it written to a file directly")
	}
	return r, func() {}, nil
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
		case errors.Is(err, io.EOF), errors.Is(err, gzip.ErrHeader): // bsdtar adds its padding after the compressed stream
			return nil
		case err != nil:
			return err
		}
	}
	return invalid("more than %d MiB of zeros follow the end of the archive, so a part of it is probably wiped", maxTrailingBytes>>20)
}
