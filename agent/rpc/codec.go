package rpc

import (
	"fmt"

	"google.golang.org/grpc/experimental"
	"google.golang.org/grpc/mem"
)

// gRPC clears a whole buffer for each message, and its own pool has no size between 32 KiB and 1 MiB. The pool can only be set this early.
func init() {
	pool, _ := mem.NewBinaryTieredBufferPool(8, 12, 14, 15, 16, 17, 18, 19, 20) // these powers of two are valid
	experimental.SetDefaultBufferPool(pool)
}

// codecName is the gRPC content subtype.
const codecName = "msgp"

// codec is the gRPC codec. It encodes and decodes Messages, and passes frames through unchanged.
type codec struct{}

// frame is an encoded payload. Received frames hold a reference to a pooled
// buffer until free.
type frame struct{ buf mem.Buffer }

func (f *frame) bytes() []byte {
	if f.buf == nil {
		return nil
	}
	return f.buf.ReadOnlyData()
}

func (f *frame) free() {
	if f.buf != nil {
		f.buf.Free()
		f.buf = nil
	}
}

// decode fills m and requires that nothing is left over.
func (f *frame) decode(m Message) error {
	rest, err := readMessage(f.bytes(), m)
	if err != nil {
		return fmt.Errorf("malformed message %T: %w", m, err)
	}
	if len(rest) != 0 {
		return fmt.Errorf("malformed message %T: %d bytes too many", m, len(rest))
	}
	return nil
}

func (codec) Name() string { return codecName }

// sizer is implemented by generated messages: an upper bound of the encoded size.
type sizer interface{ Msgsize() int }

func (codec) Marshal(m any) (mem.BufferSlice, error) {
	if f, ok := m.(*frame); ok {
		// gRPC frees what it sends; the frame keeps its own reference for retries.
		f.buf.Ref()
		return mem.BufferSlice{f.buf}, nil
	}
	size := 512
	if s, ok := m.(sizer); ok {
		size = s.Msgsize()
	}
	pool := mem.DefaultBufferPool()
	buf := pool.Get(size)
	out, err := appendMessage((*buf)[:0], m)
	if err != nil {
		pool.Put(buf)
		return nil, fmt.Errorf("rpc: encode %T: %w", m, err)
	}
	*buf = out
	return mem.BufferSlice{mem.NewBuffer(buf, pool)}, nil
}

func (codec) Unmarshal(data mem.BufferSlice, m any) error {
	received := frame{buf: data.MaterializeToBuffer(mem.DefaultBufferPool())}
	if f, ok := m.(*frame); ok {
		*f = received
		return nil
	}
	defer received.free()
	return received.decode(m)
}
