package msg

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"sync"

	"github.com/steppe-project/steppe/agent/rpc"
)

// copyPartBytes is the most data in one CopyMessage.
const copyPartBytes = 256 << 10

// CopyConn is either end of a ClientCopy stream as a stream of bytes. One goroutine may read while others write.
// Each Write is at least one message, so callers buffer small ones.
type CopyConn struct {
	// OnProgress is called from Read with the peer's reports. It may be nil.
	OnProgress func(CopyProgress)

	stream  *rpc.Stream[CopyMessage, CopyMessage]
	sending sync.Mutex
	unread  []byte
	ended   bool // the peer has sent End or its Result
	result  *CopyResult
	err     error
}

// NewCopyConn returns the node's end of a stream whose Start has been received.
func NewCopyConn(stream *rpc.Stream[CopyMessage, CopyMessage]) *CopyConn {
	return &CopyConn{stream: stream}
}

// OpenCopy begins an operation on a node. The caller must close the result.
func OpenCopy(ctx context.Context, node rpc.Caller, start *CopyStart) (*CopyConn, error) {
	stream, err := ClientCopy.Open(ctx, node)
	if err != nil {
		return nil, err
	}
	c := NewCopyConn(stream)
	_ = c.Send(&CopyMessage{Start: start}) // if this fails, Read returns the error
	return c, nil
}

// Send sends one message. It fails with io.EOF if the peer has ended the stream, and Result then says why.
func (c *CopyConn) Send(m *CopyMessage) error {
	c.sending.Lock()
	defer c.sending.Unlock()
	return c.stream.Send(m)
}

// Write implements io.Writer. It copies the data, because an in-process stream passes messages by reference.
func (c *CopyConn) Write(p []byte) (n int, err error) {
	for part := range slices.Chunk(p, copyPartBytes) {
		if err := c.Send(&CopyMessage{Data: bytes.Clone(part)}); err != nil {
			return n, err
		}
		n += len(part)
	}
	return n, nil
}

// CloseWrite makes the peer's Read return io.EOF.
func (c *CopyConn) CloseWrite() error { return c.Send(&CopyMessage{End: true}) }

// AwaitConsent signals the end of this side's data, and waits for the peer to do the same, which is the permission to proceed.
func (c *CopyConn) AwaitConsent() error {
	if err := c.CloseWrite(); err != nil {
		return err
	}
	_, err := io.Copy(io.Discard, c)
	return err
}

// Read implements io.Reader. It returns io.EOF only if the peer has said that it is done, never for a broken stream.
func (c *CopyConn) Read(p []byte) (int, error) {
	for len(c.unread) == 0 {
		if c.ended {
			return 0, io.EOF
		}
		if err := c.receive(); err != nil {
			return 0, err
		}
	}
	n := copy(p, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}

// receive takes in the next message. An error is final.
func (c *CopyConn) receive() error {
	if c.err != nil {
		return c.err
	}
	m, err := c.stream.Recv()
	if errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	if err != nil {
		c.err = err
		return err
	}
	if m.Progress != nil && c.OnProgress != nil {
		c.OnProgress(*m.Progress)
	}
	c.unread = m.Data
	c.result = m.Result
	c.ended = c.ended || m.End || m.Result != nil
	return nil
}

// Result waits for the end of the operation, and discards unread data. It must not be called concurrently with Read.
func (c *CopyConn) Result() (*CopyResult, error) {
	for c.result == nil {
		if err := c.receive(); err != nil {
			return nil, err
		}
	}
	return c.result, nil
}

// Close ends the stream, and with it the operation on the node.
func (c *CopyConn) Close() { c.stream.Close() }
