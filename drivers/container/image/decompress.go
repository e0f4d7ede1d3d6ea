package image

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
)

const (
	packedBuffer  = 256 << 10
	maxZstdWindow = 128 << 20 // the default limit of the zstd command
)

// Decompress decompresses in. It detects the compression from the content, because media types are often wrong. It
// reads in to the end, so that a hash computed while reading covers all of it.
func Decompress(in io.Reader) (io.ReadCloser, error) {
	b := bufio.NewReaderSize(in, packedBuffer)
	head, err := b.Peek(6)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	switch {
	case bytes.HasPrefix(head, []byte{0x1f, 0x8b}):
		z, err := gzip.NewReader(b)
		if err != nil {
			return nil, err
		}
		z.Multistream(false)
		return &gzipMembers{z, b}, nil
	case bytes.HasPrefix(head, []byte{0x28, 0xb5, 0x2f, 0xfd}), len(head) > 4 && head[0]&0xf0 == 0x50 && bytes.Equal(head[1:4], []byte{0x2a, 0x4d, 0x18}):
		z, err := zstd.NewReader(b, zstd.WithDecoderMaxWindow(maxZstdWindow), zstd.WithDecoderConcurrency(1))
		if err != nil {
			return nil, err
		}
		return z.IOReadCloser(), nil
	case bytes.HasPrefix(head, []byte("BZh")):
		return nil, fmt.Errorf("it is packed with bzip2, which is not supported")
	case bytes.HasPrefix(head, []byte("\xfd7zXZ\x00")):
		return nil, fmt.Errorf("it is packed with xz, which is not supported")
	}
	return io.NopCloser(b), nil
}

// gzipMembers reads a file of concatenated gzip members, and skips zero padding after each.
type gzipMembers struct {
	z  *gzip.Reader
	in *bufio.Reader
}

// Read implements io.Reader.
func (m *gzipMembers) Read(p []byte) (int, error) {
	for {
		n, err := m.z.Read(p)
		if n > 0 || err == nil {
			return n, nil
		}
		if err != io.EOF {
			return 0, err
		}
		next, err := m.in.ReadByte()
		for next == 0 && err == nil {
			next, err = m.in.ReadByte()
		}
		if err != nil {
			return 0, err
		}
		if err := m.in.UnreadByte(); err != nil {
			return 0, err
		}
		if err := m.z.Reset(m.in); err != nil {
			return 0, err
		}
		m.z.Multistream(false)
	}
}

// Close implements io.Closer.
func (m *gzipMembers) Close() error { return m.z.Close() }
