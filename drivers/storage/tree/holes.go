package tree

import (
	"bytes"
	"errors"
	"os"
	"syscall"
)

// The values of SEEK_DATA and SEEK_HOLE on Linux.
const (
	seekData = 3
	seekHole = 4
)

// pageBytes is the smallest hole of the usual file systems.
const pageBytes = 4096

var zeroPage [pageBytes]byte

// AllZero reports whether data has no other byte than 0.
func AllZero(data []byte) bool {
	for len(data) > 0 {
		n := min(len(data), pageBytes)
		if !bytes.Equal(data[:n], zeroPage[:n]) {
			return false
		}
		data = data[n:]
	}
	return true
}

// NextData returns the first range of data at or after offset in a sparse file of the given size, skipping holes. If no data is
// left, it returns an empty range at the end of the file. It changes the file's seek position.
func NextData(f *os.File, offset, size int64) (start, end int64) {
	start, err := f.Seek(offset, seekData)
	if errors.Is(err, syscall.ENXIO) {
		return size, size
	}
	if err != nil { // the file system cannot report holes
		return min(offset, size), size
	}
	end, err = f.Seek(start, seekHole)
	if err != nil || end <= start {
		end = size
	}
	return min(start, size), min(end, size)
}

// WriteSparse writes to a part of a file that is still a hole, and leaves out the pages that have only zeros.
func WriteSparse(f *os.File, data []byte, offset int64) error {
	start := 0 // offset of the first byte not written yet
	for at := 0; at < len(data); {
		end := min(at+pageBytes-int((offset+int64(at))%pageBytes), len(data))
		if AllZero(data[at:end]) {
			if _, err := f.WriteAt(data[start:at], offset+int64(start)); err != nil {
				return err
			}
			start = end
		}
		at = end
	}
	_, err := f.WriteAt(data[start:], offset+int64(start))
	return err
}
