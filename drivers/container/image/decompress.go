package image

import (
	"bufio"
	"fmt"
	"io"

	"github.com/steppe-project/steppe/internal/compressed"
)

const packedBuffer = 256 << 10

// Decompress decompresses in. It detects the compression from the content, because media types are often wrong. It
// reads in to the end, so that a hash computed while reading covers all of it.
func Decompress(in io.Reader) (io.ReadCloser, error) {
	b := bufio.NewReaderSize(in, packedBuffer)
	format, err := compressed.Detect(b)
	if err != nil {
		return nil, err
	}
	if format == compressed.Bzip2 || format == compressed.XZ {
		return nil, fmt.Errorf("it is packed with %s, which is not supported", format)
	}
	return format.Open(b)
}
