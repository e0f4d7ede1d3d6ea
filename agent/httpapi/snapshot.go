package httpapi

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"io"
	"net/http"
	"os"
	"strconv"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/trash"
)

// saveSnapshot spools the archive to a file first, because clients want its digest in a header, and so that a
// failure yields an error instead of a truncated file.
func (s *Server) saveSnapshot(q *request) (any, error) {
	ctx, cancel := context.WithCancel(q.r.Context())
	defer cancel()
	if q.query.Stale {
		ctx = rpc.AllowStale(ctx)
	}
	st, err := msg.SnapshotSave.Open(ctx, q.servers())
	if err != nil {
		return nil, err
	}
	defer st.Close()
	if err := st.Send(q.status()); err != nil {
		return nil, err
	}
	_ = st.CloseSend()
	spool, err := os.CreateTemp("", "steppe-snapshot-")
	if err != nil {
		return nil, model.Errorf(model.CodeInternal, "no room to prepare the snapshot: %w", err)
	}
	defer spool.Close()
	if err := os.Remove(spool.Name()); err != nil { // the unlinked file stays usable until it is closed
		return nil, err
	}
	sum := sha256.New()
	size, err := ReceiveArchive(io.MultiWriter(spool, sum), st.Recv)
	if err != nil {
		return nil, err
	}
	if _, err := spool.Seek(0, io.SeekStart); err != nil {
		return nil, err
	}
	h := q.w.Header()
	h.Set("Content-Type", "application/octet-stream")
	h.Set("Content-Length", strconv.FormatInt(size, 10))
	h.Set("Digest", "sha-256="+base64.StdEncoding.EncodeToString(sum.Sum(nil)))
	_, _ = io.Copy(q.w, spool) // fails only if the client has disconnected
	return nil, errDone
}

func (s *Server) restoreSnapshot(q *request) (any, error) { return s.upload(q, msg.SnapshotRestore) }

func (s *Server) verifySnapshot(q *request) (any, error) { return s.upload(q, msg.SnapshotVerify) }

// upload sends the request's archive to a server.
func (s *Server) upload(q *request, to rpc.StreamMethod[msg.Chunk, msg.WriteMeta]) (any, error) {
	out, err := uploadArchive(q, to, nil)
	if err != nil {
		return nil, err
	}
	q.index(out.Index)
	return struct{ Index uint64 }{out.Index}, nil
}

func (s *Server) planSnapshot(q *request) (any, error) {
	plan, err := uploadArchive(q, msg.SnapshotPlan, nil)
	return plan, err
}

func (s *Server) takeFromSnapshot(q *request) (any, error) {
	out, err := uploadArchive(q, msg.SnapshotTake, &trash.Ref{Namespace: q.query.RequestNamespace(), Kind: q.param("kind"), Name: q.param("name")})
	if err != nil {
		return nil, err
	}
	q.index(out.Index)
	return out.Restored, nil
}

func uploadArchive[Resp any](q *request, to rpc.StreamMethod[msg.Chunk, Resp], take *trash.Ref) (*Resp, error) {
	merge, err := q.flag("merge_namespaces")
	if err != nil {
		return nil, err
	}
	open, err := q.flag("open_routes")
	if err != nil {
		return nil, err
	}
	first := msg.Chunk{VariableKey: q.r.Header.Get(api.VariableKeyHeader), Take: take, MergeNamespaces: merge, OpenRoutes: open}
	ctx, cancel := context.WithCancel(q.r.Context())
	defer cancel()
	st, err := to.Open(ctx, q.servers())
	if err != nil {
		return nil, err
	}
	defer st.Close()
	if err := sendArchive(st, http.MaxBytesReader(q.w, q.r.Body, MaxSnapshotBytes), first); err != nil {
		return nil, bad("the snapshot ended early, nothing was restored: %v", err)
	}
	_ = st.CloseSend()
	return st.Recv()
}

func (s *Server) releaseSnapshot(q *request) (any, error) {
	out, err := callWrite(q, &msg.SnapshotRelease, &msg.BrakeReleaseRequest{WriteOptions: q.writeOptions()})
	return struct{ Released bool }{out.Updated}, err
}

// archiveChunkBytes is how much one message carries.
const archiveChunkBytes = 256 << 10

// archiveSender is a stream to a server.
type archiveSender interface{ Send(*msg.Chunk) error }

// sendArchive streams a snapshot archive to a server. The server discards an archive whose last
// chunk is not Done. Only read errors are returned: the server's reply explains a failed send.
func sendArchive(to archiveSender, r io.Reader, first msg.Chunk) error {
	for chunk := &first; ; chunk = new(msg.Chunk) {
		buf := make([]byte, archiveChunkBytes) // a new buffer each time, because the receiver may still use the last one
		n, err := io.ReadFull(r, buf)
		end := errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
		if err != nil && !end {
			return err
		}
		chunk.Data, chunk.Done = buf[:n], end
		if to.Send(chunk) != nil || end {
			return nil
		}
	}
}

// ReceiveArchive writes the chunks from recv to w, and returns their total size.
func ReceiveArchive(w io.Writer, recv func() (*msg.Chunk, error)) (size int64, err error) {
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
		size += int64(n)
		if c.Done {
			return size, nil
		}
	}
}
