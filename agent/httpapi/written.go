package httpapi

import (
	"io"

	"github.com/steppe-project/steppe/agent/rpc/msg"
)

func (s *Server) listWritten(q *request) (any, error) {
	return call(q, &msg.AppWritten, &msg.IDQuery{QueryOptions: q.query, ID: q.r.PathValue("id")})
}

// exportWritten responds with a tar archive. If the transfer fails partway, the connection is aborted.
func (s *Server) exportWritten(q *request) (any, error) {
	st, err := msg.AppWrittenExport.Open(q.r.Context(), q.servers())
	if err != nil {
		return nil, err
	}
	defer st.Close()
	r := &msg.WrittenExportRequest{WriteOptions: q.writeOptions(), Name: q.r.PathValue("id"), ID: q.r.PathValue("files"), Path: q.param("path")}
	if err := ended(st.Send(r)); err != nil {
		return nil, err
	}
	first, err := st.Recv()
	if err != nil {
		return nil, err
	}
	beginArchive(q)
	if q.flushed(first.Data) != nil {
		return nil, errBroken
	}
	if _, err := io.Copy(q.w, msg.ArchiveReader(st.Recv)); err != nil {
		return nil, errBroken
	}
	return nil, errDone
}
