package dumps

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/apps/dumps/dumpfile"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/operation"
)

const (
	// uploadPatience is how long a restore waits for its upload to begin, also after an interruption.
	uploadPatience = 30 * time.Second
	// maxSilence is how long an upload may pause, as while the program that makes the dump waits for a lock.
	maxSilence = 5 * time.Minute
	lookEvery  = 10 * time.Millisecond
)

// upload is a dump on its way from the handler to the step.
type upload struct {
	parts chan []byte
	// broken says why parts was closed.
	broken error
	// result gets the step's outcome.
	result chan error
}

type uploadStream = rpc.Stream[msg.ArchiveAnswer, msg.ArchivePart]

// receive handles msg.DatabaseUpload.
func (h *Handlers) receive(ctx context.Context, st *uploadStream) error {
	first, err := st.Recv()
	if err != nil {
		return err
	}
	u := &upload{parts: make(chan []byte), result: make(chan error, 1)}
	if err := h.handOver(ctx, first, u); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	// This goroutine may be blocked in Recv until the handler has returned, so the handler cannot wait for it.
	go u.forward(ctx, st)
	if err = <-u.result; err == nil {
		return st.Send(&msg.ArchiveAnswer{Result: &msg.CopyResult{}})
	}
	if model.CodeOf(err) != model.CodeUnavailable {
		h.awaitFailure(ctx, first.ID)
	}
	return err
}

// awaitFailure waits until an operation's record has the reason for its failure. A sender that is still writing may get only a broken
// connection for an answer, and then looks there.
func (h *Handlers) awaitFailure(ctx context.Context, id string) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	for ; ctx.Err() == nil; wake.Sleep(ctx, lookEvery) {
		if op := h.cfg.Store.Snapshot().Operation(id); op == nil || op.Status != operation.Running {
			return
		}
	}
}

// handOver waits until an operation takes an upload.
func (h *Handlers) handOver(ctx context.Context, first *msg.ArchivePart, u *upload) error {
	for began := time.Now(); ctx.Err() == nil; wake.Sleep(ctx, lookEvery) {
		op := h.cfg.Store.Snapshot().Operation(first.ID)
		switch {
		case op == nil || op.Namespace != first.RequestNamespace() || op.Kind != kindRestore || op.Author != rpc.AuthorOf(ctx):
			return model.Errorf(model.CodeNotFound, "you have started no restore %.100q", first.ID)
		case op.Status != operation.Running || op.Step != "prepare" && op.Step != "upload":
			return model.Errorf(model.CodeConflict, "%s no longer waits for a dump", op.Name())
		case time.Since(began) > prepareLimit+uploadPatience:
			return model.Errorf(model.CodeUnavailable, "%s does not take the dump yet", op.Name())
		}
		if taker, waits := h.awaited.Load(op.ID); waits {
			select {
			case taker.(chan *upload) <- u:
				return nil
			default:
			}
		}
	}
	return ctx.Err()
}

func (u *upload) forward(ctx context.Context, st *uploadStream) {
	defer close(u.parts)
	u.broken = model.Errorf(model.CodeInvalid, "the upload was abandoned, and nothing was changed")
	for {
		part, err := st.Recv()
		if err != nil {
			return
		}
		select {
		case u.parts <- part.Data:
		case <-ctx.Done():
			return
		}
		if part.End {
			u.broken = io.EOF
			return
		}
	}
}

// arrival reads an upload.
type arrival struct {
	ctx    context.Context
	upload *upload
	report func(bytes int64)
	rest   []byte
	bytes  int64
}

// Read implements io.Reader.
func (a *arrival) Read(p []byte) (int, error) {
	for open := true; len(a.rest) == 0; {
		select {
		case a.rest, open = <-a.upload.parts:
		case <-a.ctx.Done():
			return 0, context.Cause(a.ctx)
		case <-time.After(maxSilence):
			return 0, model.Errorf(model.CodeInvalid, "nothing of the dump has arrived for %s, and nothing was changed", maxSilence)
		}
		if !open {
			return 0, a.upload.broken
		}
		a.bytes += int64(len(a.rest))
		a.report(a.bytes)
	}
	n := copy(p, a.rest)
	a.rest = a.rest[n:]
	return n, nil
}

func (r *restore) upload(ctx context.Context) error {
	if r.Stored > 0 {
		return nil
	}
	if err := r.awaitServer(ctx); err != nil {
		return err
	}
	uploads := make(chan *upload)
	r.handlers.awaited.Store(r.op.ID, uploads)
	defer r.handlers.awaited.Delete(r.op.ID)
	select {
	case u := <-uploads:
		err := r.withinRoom(ctx, "the dump", func(ctx context.Context) error { return r.store(ctx, u) })
		if ctx.Err() != nil { // the sender may try again, and then learns whether the term or the operation has ended
			err = model.Errorf(model.CodeUnavailable, "the upload was interrupted")
		}
		u.result <- err
		return err
	case <-time.After(uploadPatience):
		return errors.New("no dump was uploaded, or its upload was interrupted, and nothing was changed")
	case <-ctx.Done():
		return ctx.Err()
	}
}

// store writes an upload into the volume.
func (r *restore) store(ctx context.Context, u *upload) error {
	in := &arrival{ctx: ctx, upload: u, report: func(bytes int64) { r.op.Progress(humanize.IBytes(uint64(bytes)) + " uploaded") }}
	file, err := dumpfile.Open(in, r.engineName())
	if err != nil {
		return err
	}
	if err := r.engine.store(ctx, r, file); err != nil {
		return err
	}
	if r.Announced > 0 && in.bytes != r.Announced {
		return fmt.Errorf("%d bytes of the dump have arrived, instead of %d, and nothing was changed", in.bytes, r.Announced)
	}
	if err := r.op.Say(ctx, "The dump of %s is uploaded.", humanize.IBytes(uint64(in.bytes))); err != nil {
		return err
	}
	return r.save(ctx)
}

// writeDump writes the file that load reads, and notes its size.
func (r *restore) writeDump(ctx context.Context, content func(io.Writer) error) error {
	return r.write(ctx, "dump", func(w io.Writer) error {
		counted := &counter{Writer: w}
		err := content(counted)
		r.Stored = counted.bytes
		return err
	})
}

// storeUnchanged stores a dump in a binary format.
func storeUnchanged(ctx context.Context, r *restore, file *dumpfile.File) error {
	return r.writeDump(ctx, func(w io.Writer) error {
		_, err := io.Copy(w, file)
		return err
	})
}

type counter struct {
	io.Writer
	bytes int64
}

// Write implements io.Writer.
func (c *counter) Write(p []byte) (int, error) {
	c.bytes += int64(len(p))
	return c.Writer.Write(p)
}
