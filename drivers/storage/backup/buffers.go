package backup

import (
	"bytes"
	"sync"
)

// A restore reads gigabytes in spans of megabytes. With a new buffer for each, the heap would grow to twice what is in use.
const (
	// pooledBytes holds the largest span, and leaves bytes.Buffer room for the read that finds the end.
	pooledBytes = maxSpanBytes + bytes.MinRead
	minPooled   = maxSpanBytes / 4
)

var spanBuffers = sync.Pool{New: func() any { return new([pooledBytes]byte) }}

// newBuffer returns an empty buffer with room for size bytes.
func newBuffer(size int64) []byte {
	if size < minPooled || size > pooledBytes {
		return make([]byte, 0, size)
	}
	return spanBuffers.Get().(*[pooledBytes]byte)[:0]
}

// recycle lets a result of Store.Get be used again. The caller keeps no part of it.
func recycle(data []byte) {
	if cap(data) == pooledBytes {
		spanBuffers.Put((*[pooledBytes]byte)(data[:pooledBytes]))
	}
}
