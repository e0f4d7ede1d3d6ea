// Package source brings a build context from a user's directory to a node.
//
// The command sends a manifest with the hash of each file. The node compares it with its copy from the last build, and answers
// with one bit for each entry. The command then sends the contents of the wanted files, one after another.
// The command holds the manifest in memory, and the node only a few hashes for each file.
package source

import (
	"bufio"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"io"
	"io/fs"
	"os"
)

// Limits of a build context.
const (
	MaxFiles         = 250_000 // including directories and links
	MaxBytes         = 8 << 30
	MaxManifestBytes = 48 << 20
)

const (
	// A manifest begins with magic, and the length of the rest in four bytes.
	magic       = "ctx1"
	headerBytes = len(magic) + 4
	bufferBytes = 128 << 10
	permissions = fs.ModePerm | fs.ModeSetuid | fs.ModeSetgid | fs.ModeSticky
)

// Sum is the SHA-256 of a file's content.
type Sum = [sha256.Size]byte

// record is the part of an entry that has a fixed size.
type record struct {
	Mode                   fs.FileMode
	Size, ModTime          int64 // only of regular files; the time is in Unix seconds
	Sum                    Sum
	PathBytes, TargetBytes uint16
}

// entry is a file, directory or link. A directory comes before what it contains.
type entry struct {
	record
	path, target string
}

func (e entry) appendTo(b []byte) []byte {
	e.PathBytes, e.TargetBytes = uint16(len(e.path)), uint16(len(e.target))
	b, _ = binary.Append(b, binary.BigEndian, &e.record) // it fails only for a type without a fixed size
	return append(append(b, e.path...), e.target...)
}

// eachEntry reads a manifest, and nothing after it.
func eachEntry(manifest io.Reader, do func(i int, e *entry) error) error {
	var header [headerBytes]byte
	if _, err := io.ReadFull(manifest, header[:]); err != nil {
		return fmt.Errorf("reading the list of files: %w", err)
	}
	size := int64(binary.BigEndian.Uint32(header[len(magic):]))
	if string(header[:len(magic)]) != magic || size > MaxManifestBytes {
		return fmt.Errorf("the list of files has an unknown format, or is larger than %d MiB", MaxManifestBytes>>20)
	}
	rest := &io.LimitedReader{R: manifest, N: size}
	in := bufio.NewReaderSize(rest, bufferBytes)
	for i := 0; rest.N > 0 || in.Buffered() > 0; i++ {
		var e entry
		err := binary.Read(in, binary.BigEndian, &e.record)
		names := make([]byte, int(e.PathBytes)+int(e.TargetBytes))
		if err == nil {
			_, err = io.ReadFull(in, names)
		}
		if err != nil {
			return fmt.Errorf("reading the list of files: %w", err)
		}
		e.path, e.target = string(names[:e.PathBytes]), string(names[e.PathBytes:])
		if err := do(i, &e); err != nil {
			return err
		}
	}
	return nil
}

// eachWanted is eachEntry for the regular files whose bits are set.
func eachWanted(manifest io.Reader, wanted []byte, do func(*entry) error) error {
	return eachEntry(manifest, func(i int, e *entry) error {
		if i/8 >= len(wanted) || wanted[i/8]&(1<<(i%8)) == 0 || !e.Mode.IsRegular() {
			return nil
		}
		return do(e)
	})
}

func checkLimits(entries int, bytes int64) error {
	if entries > MaxFiles || bytes > MaxBytes {
		return fmt.Errorf("the build context has more than %d files or %d GiB: list what the build does not need in .dockerignore", MaxFiles, MaxBytes>>30)
	}
	return nil
}

// key stands for a path in a map, at a fraction of its size.
type key [16]byte

func keyOf(text string) key {
	sum := sha256.Sum256([]byte(text))
	return key(sum[:])
}

// transfer copies up to size bytes, and returns their hash.
func transfer(w io.Writer, r io.Reader, size int64, buffer []byte) (Sum, error) {
	h := sha256.New()
	_, err := io.CopyBuffer(io.MultiWriter(w, h), io.LimitReader(r, size), buffer)
	return Sum(h.Sum(nil)), err
}

func transferFile(w io.Writer, name string, size int64, buffer []byte) (Sum, error) {
	f, err := os.Open(name)
	if err != nil {
		return Sum{}, err
	}
	defer f.Close()
	return transfer(w, f, size, buffer)
}
