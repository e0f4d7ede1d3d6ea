package operator

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"slices"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/migrate"
	"github.com/steppe-project/steppe/agent/server/security/secrets"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/rewind"
	"github.com/steppe-project/steppe/model/trash"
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
	meta, err := h.cfg.Host.RestoreSnapshot(upload(ctx, st))
	if err != nil {
		return err
	}
	h.cfg.Restored(ctx, meta.Created)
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
	// Also release the mass-loss brake, which delays rescheduling when many nodes vanish at once. The snapshot's nodes that
	// have not connected will all be lost together, and the operator expects that.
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

// Planner says what restoring the state of a snapshot would change.
type Planner func(ctx context.Context, state io.Reader) (*rewind.Plan, error)

func (h *Handlers) snapshotPlan(ctx context.Context, st *rpc.Stream[rewind.Plan, msg.Chunk]) error {
	ctx, archive := upload(ctx, st)
	var plan *rewind.Plan
	meta, err := h.cfg.Host.ReadSnapshot(ctx, archive, func(ctx context.Context, r io.Reader) (err error) {
		plan, err = h.cfg.PlanRestore(ctx, r)
		return err
	})
	if err != nil {
		return err
	}
	plan.SavedAt = meta.Created.UnixNano()
	return st.Send(plan)
}

func (h *Handlers) snapshotTake(ctx context.Context, st *rpc.Stream[msg.TrashResponse, msg.Chunk]) error {
	ctx, archive := upload(ctx, st)
	ref := archive.take
	var saved *state.Store
	_, err := h.cfg.Host.ReadSnapshot(ctx, archive, func(_ context.Context, r io.Reader) (err error) {
		saved, err = migrate.Load(r, h.cfg.Store, h.cfg.Host.Now())
		return err
	})
	if err != nil {
		return err
	}
	if ref == nil || ref.Kind == "" || ref.Name == "" || ref.Namespace == model.AllNamespaces {
		return model.Errorf(model.CodeInvalid, "give the kind, the name and one namespace of what to take out of the snapshot")
	}
	out, err := h.cfg.Take(ctx, saved.Snapshot(), *ref)
	if err != nil {
		return err
	}
	return st.Send(out)
}

// chunkSource is the receiving side of an upload.
type chunkSource interface{ Recv() (*msg.Chunk, error) }

// upload returns a reader for the uploaded archive, and a context that carries the encryption key and the options from the upload's first message.
func upload(ctx context.Context, st chunkSource) (context.Context, *chunkReader) {
	r := &chunkReader{st: st}
	_, r.err = r.Read(nil)
	return context.WithValue(secrets.WithKey(ctx, r.key), optionsKey{}, r.options), r
}

type optionsKey struct{}

// restoreOptions are those of msg.Chunk.
type restoreOptions struct{ mergeNamespaces, openRoutes bool }

// optionsOf returns the options of the restore that ctx belongs to.
func optionsOf(ctx context.Context) restoreOptions {
	options, _ := ctx.Value(optionsKey{}).(restoreOptions)
	return options
}

// chunkReader is an io.Reader over a stream of chunk messages.
type chunkReader struct {
	st      chunkSource
	take    *trash.Ref
	rest    []byte
	done    bool
	options restoreOptions
	key     string
	err     error // the error from reading the first message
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
		r.take, r.options = c.Take, restoreOptions{mergeNamespaces: c.MergeNamespaces, openRoutes: c.OpenRoutes}
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}
