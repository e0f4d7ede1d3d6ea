package operator

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"slices"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/secrets"
	"github.com/steppe-project/steppe/model"
)

// chunkBytes is how much of an archive one message carries.
const chunkBytes = 256 << 10

// snapshotSave streams an archive of the state. The last message has Done set, so that the receiver can detect a
// truncated archive.
func (h *Handlers) snapshotSave(ctx context.Context, st *rpc.Stream[msg.Chunk, msg.StatusRequest]) error {
	req, err := st.Recv()
	if err != nil {
		return err
	}
	if !req.Stale {
		if _, err := h.cfg.Host.ReadIndex(ctx); err != nil {
			return err
		}
	}
	w := bufio.NewWriterSize(chunkWriter{st}, chunkBytes)
	if _, err := h.cfg.Host.SaveSnapshot(ctx, w); err != nil {
		return err
	}
	if err := w.Flush(); err != nil {
		return err
	}
	return st.Send(&msg.Chunk{Done: true})
}

// chunkWriter sends what is written in messages of chunkBytes. A sent buffer may
// be shared with the receiver, so each message has its own.
type chunkWriter struct {
	st *rpc.Stream[msg.Chunk, msg.StatusRequest]
}

// Write implements io.Writer.
func (w chunkWriter) Write(p []byte) (int, error) {
	for data := range slices.Chunk(p, chunkBytes) {
		// A receiver in this process keeps the message, and the caller reuses p.
		if err := w.st.Send(&msg.Chunk{Data: bytes.Clone(data)}); err != nil {
			return 0, err
		}
	}
	return len(p), nil
}

// snapshotRestore replaces the cluster's state by an archive that is streamed
// in. An archive that ends without Done is not used.
func (h *Handlers) snapshotRestore(ctx context.Context, st *rpc.Stream[msg.WriteMeta, msg.Chunk]) error {
	if _, err := h.cfg.Host.RestoreSnapshot(upload(ctx, st)); err != nil {
		return err
	}
	return st.Send(h.written())
}

// snapshotRelease ends the pause in scheduling that follows a restore. It succeeds with Updated false if there is
// no pause, so a script may call it after every restore.
func (h *Handlers) snapshotRelease(ctx context.Context, r *msg.BrakeReleaseRequest) (*msg.CASResponse, error) {
	if _, err := h.cfg.Host.ReadIndex(ctx); err != nil {
		return nil, err
	}
	config := *h.cfg.Store.Snapshot().SchedulerConfig()
	if !config.RestoreHold {
		return &msg.CASResponse{WriteMeta: *h.written()}, nil
	}
	if h.cfg.Store.Snapshot().BackupConfig().Recovering() {
		out, err := h.cfg.ReleaseBackup(ctx, &msg.BackupReleaseRequest{WriteOptions: r.WriteOptions})
		if err != nil {
			return nil, err
		}
		return &msg.CASResponse{WriteMeta: out.WriteMeta, Updated: out.Result.Held}, nil
	}
	config.RestoreHold = false
	// Release the mass-loss brake too: the snapshot's nodes that have not connected will all be lost at once, and
	// the operator expects that.
	return h.release(ctx, r.RequestID, config)
}

// snapshotVerify checks whether an uploaded archive could be restored, and responds with the archive's index.
func (h *Handlers) snapshotVerify(ctx context.Context, st *rpc.Stream[msg.WriteMeta, msg.Chunk]) error {
	meta, err := h.cfg.Host.VerifySnapshot(upload(ctx, st))
	if err != nil {
		return err
	}
	return st.Send(&msg.WriteMeta{Index: meta.Index})
}

// upload returns the archive, and a context with the key that came in its first message.
func upload(ctx context.Context, st *rpc.Stream[msg.WriteMeta, msg.Chunk]) (context.Context, io.Reader) {
	r := &chunkReader{st: st}
	_, r.err = r.Read(nil)
	return secrets.WithKey(ctx, r.key), r
}

// chunkReader reads what arrives in messages.
type chunkReader struct {
	st   *rpc.Stream[msg.WriteMeta, msg.Chunk]
	rest []byte
	done bool
	key  string
	err  error // the error from reading the first message
}

// Read implements io.Reader.
func (r *chunkReader) Read(p []byte) (int, error) {
	if r.err != nil {
		return 0, r.err
	}
	for len(r.rest) == 0 {
		if r.done {
			return 0, io.EOF
		}
		c, err := r.st.Recv()
		switch {
		case err == io.EOF:
			return 0, io.ErrUnexpectedEOF
		case err != nil:
			return 0, err
		case c.Err != "":
			return 0, model.Errorf(model.CodeInvalid, "the sender aborted the upload: %s", c.Err)
		}
		r.rest = c.Data
		r.done = c.Done
		r.key = c.VariableKey
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}
