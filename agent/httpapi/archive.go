// This file moves a saved state between a request's body and the messages that servers
// speak.
//
// Invariant: an archive whose last message is not Done is cut, and not used.
//
// Example:
//
//	err := sendArchive(stream, body)

package httpapi

import (
	"errors"
	"io"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
)

// archiveChunkBytes is how much one message carries.
const archiveChunkBytes = 256 << 10

// archiveSender is a stream to a server.
type archiveSender interface{ Send(*msg.Chunk) error }

// sendArchive sends all of r. The error is r's; why a server hears no more, its answer tells.
func sendArchive(to archiveSender, r io.Reader) error {
	for {
		buf := make([]byte, archiveChunkBytes) // a sent one may be shared with the receiver
		n, err := io.ReadFull(r, buf)
		end := errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
		if err != nil && !end {
			return err
		}
		if to.Send(&msg.Chunk{Data: buf[:n], Done: end}) != nil || end {
			return nil
		}
	}
}

// receiveArchive writes what recv brings, and returns its size.
func receiveArchive(w io.Writer, recv func() (*msg.Chunk, error)) (size int64, err error) {
	for {
		c, err := recv()
		switch {
		case errors.Is(err, io.EOF):
			return size, nil
		case err != nil:
			return 0, err
		case c.Err != "":
			return 0, model.Errorf(model.CodeInternal, "%s", c.Err)
		}
		n, err := w.Write(c.Data)
		if err != nil {
			return 0, model.Errorf(model.CodeInternal, "no room to prepare the snapshot: %w", err)
		}
		if size += int64(n); c.Done {
			return size, nil
		}
	}
}
