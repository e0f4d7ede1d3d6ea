// Package compressed recognizes and reads gzip, zstd, bzip2 and xz.
package compressed

import (
	"bufio"
	"bytes"
	"compress/bzip2"
	"errors"
	"io"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"github.com/ulikunitz/xz"
)

// Format is a kind of compression, named like the program that makes it.
type Format string

// The formats.
const (
	None  Format = ""
	Gzip  Format = "gzip"
	Zstd  Format = "zstd"
	Bzip2 Format = "bzip2"
	XZ    Format = "xz"
)

const maxZstdWindow = 128 << 20 // the default limit of the zstd command

// Detect tells the format by the first bytes, which it leaves in the reader.
func Detect(in *bufio.Reader) (Format, error) {
	head, err := in.Peek(6)
	if err != nil && !errors.Is(err, io.EOF) {
		return None, err
	}
	begins := func(magic string) bool { return bytes.HasPrefix(head, []byte(magic)) }
	skippable := len(head) > 4 && head[0]&0xf0 == 0x50 && string(head[1:4]) == "\x2a\x4d\x18" // pzstd begins with such a frame
	switch {
	case begins("\x1f\x8b"):
		return Gzip, nil
	case begins("\x28\xb5\x2f\xfd"), skippable:
		return Zstd, nil
	case begins("BZh"):
		return Bzip2, nil
	case begins("\xfd7zXZ\x00"):
		return XZ, nil
	}
	return None, nil
}

// Open decompresses whichever format Detect finds. Closing the result leaves in open.
func Open(in *bufio.Reader) (io.ReadCloser, error) {
	format, err := Detect(in)
	if err != nil {
		return nil, err
	}
	return format.Open(in)
}

// Open decompresses this format. Closing the result leaves in open.
func (f Format) Open(in *bufio.Reader) (io.ReadCloser, error) {
	switch f {
	case Gzip:
		z, err := gzip.NewReader(in)
		if err != nil {
			return nil, err
		}
		z.Multistream(false)
		return &gzipMembers{z, in}, nil
	case Zstd:
		z, err := zstd.NewReader(in, zstd.WithDecoderMaxWindow(maxZstdWindow), zstd.WithDecoderConcurrency(1))
		if err != nil {
			return nil, err
		}
		return z.IOReadCloser(), nil
	case Bzip2:
		return io.NopCloser(bzip2.NewReader(in)), nil
	case XZ:
		z, err := xz.NewReader(in)
		return io.NopCloser(z), err
	}
	return io.NopCloser(in), nil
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
