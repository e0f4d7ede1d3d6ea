package httpapi

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strconv"

	"github.com/klauspost/compress/gzhttp"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/model"
)

type archiveStream = rpc.Stream[msg.ArchivePart, msg.ArchiveAnswer]

func archiveResult(r *msg.CopyResult) *api.VolumeArchive {
	return &api.VolumeArchive{Files: r.Files, Size: r.Size, SetAside: r.SetAside, Warnings: orEmpty(r.Warnings)}
}

// nextAnswer receives the stream's next message. It fails if the stream ends without a result.
func nextAnswer(st *archiveStream) (*msg.ArchiveAnswer, error) {
	answer, err := st.Recv()
	if errors.Is(err, io.EOF) {
		return nil, model.Errorf(model.CodeUnavailable, "the leader has ended the transfer without a result")
	}
	return answer, err
}

// beginArchive sends the header of a response that is a tar archive.
func beginArchive(q *request) {
	header := q.w.Header()
	header.Set("Content-Type", "application/x-tar")
	header.Set("Content-Disposition", "attachment")
	header.Set("X-Content-Type-Options", "nosniff")
	header.Set("Cache-Control", "no-store")
	header.Set(gzhttp.HeaderNoCompression, "1") // compressing would occupy a server's core, and be the bottleneck
	q.w.WriteHeader(http.StatusOK)
}

// exportVolume responds with the volume as a tar archive, followed by a summary in an HTTP trailer. If the export fails
// partway, the connection is aborted.
func (s *Server) exportVolume(q *request) (any, error) {
	st, err := msg.VolumeExport.Open(q.r.Context(), q.servers())
	if err != nil {
		return nil, err
	}
	defer st.Close()
	if err := ended(st.Send(&msg.ArchivePart{WriteOptions: q.writeOptions(), ID: q.r.PathValue("id")})); err != nil {
		return nil, err
	}
	answer, err := nextAnswer(st)
	if err != nil {
		return nil, err
	}
	header := q.w.Header()
	header.Set("Trailer", api.VolumeArchiveTrailer)
	beginArchive(q)
	for answer.Result == nil {
		if q.flushed(answer.Data) != nil {
			return nil, errBroken
		}
		answer, err = nextAnswer(st)
		if err != nil {
			return nil, errBroken
		}
	}
	summary, err := json.Marshal(archiveResult(answer.Result))
	if err != nil {
		return nil, errBroken
	}
	header.Set(api.VolumeArchiveTrailer, string(summary))
	return nil, errDone
}

// importVolume takes a tar archive as the request's body.
func (s *Server) importVolume(q *request) (any, error) {
	first := &msg.ArchivePart{WriteOptions: q.writeOptions(), ID: q.r.PathValue("id")}
	if text := q.param("strip"); text != "" {
		strip, err := strconv.ParseUint(text, 10, 16)
		if err != nil {
			return nil, bad("strip must be a small number, not %q", text)
		}
		first.Strip = int(strip)
	}
	st, err := msg.VolumeImport.Open(q.r.Context(), q.servers())
	if err != nil {
		return nil, err
	}
	defer st.Close()
	answer, err := q.sendBody(st, first)
	if err != nil {
		return nil, err
	}
	out := archiveResult(answer.Result)
	out.Operation = answer.Operation
	return out, nil
}

// sendBody sends first and then the request's body, and returns the answer.
func (q *request) sendBody(st *archiveStream, first *msg.ArchivePart) (*msg.ArchiveAnswer, error) {
	err := st.Send(first)
	for end := false; err == nil && !end; {
		part := make([]byte, archivePartBytes) // a new buffer each time, because in-process messages are not copied
		var n int
		n, err = fill(part, q.r.Body)
		end = errors.Is(err, io.EOF)
		if err != nil && !end {
			return nil, bad("the archive ended early: %v", err)
		}
		err = st.Send(&msg.ArchivePart{Data: part[:n], End: end})
	}
	if err := ended(err); err != nil {
		return nil, err
	}
	return nextAnswer(st)
}

// fill is like io.ReadFull, but returns the reader's own error, so that callers can tell a complete body from a truncated one.
func fill(buf []byte, r io.Reader) (n int, err error) {
	for n < len(buf) && err == nil {
		var more int
		more, err = r.Read(buf[n:])
		n += more
	}
	return n, err
}
