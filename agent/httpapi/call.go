package httpapi

import (
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/api"
	"net/url"
)

// readResponse is the response to a read, and writeResponse that to a write.
type (
	readResponse[T any] interface {
		*T
		ReadMeta() *msg.QueryMeta
	}
	writeResponse[T any] interface {
		*T
		WriteIndex() uint64
	}
)

// call passes a request to the servers. With an error it returns an empty response, so a handler can return a field along with the error.
func call[Req, Resp any](q *request, m *rpc.Method[Req, Resp], req *Req) (*Resp, error) {
	out, err := m.Call(q.r.Context(), q.servers(), req)
	if err != nil {
		return new(Resp), err
	}
	if write, isWrite := any(out).(interface{ WriteNotice() string }); isWrite && write.WriteNotice() != "" {
		q.w.Header().Set(api.NoticeHeader, url.PathEscape(write.WriteNotice()))
	}
	return out, nil
}

// callRead is call, and sets the headers of a read.
func callRead[Req, Resp any, P readResponse[Resp]](q *request, m *rpc.Method[Req, Resp], req *Req) (*Resp, error) {
	out, err := call(q, m, req)
	if err == nil {
		q.meta(*P(out).ReadMeta())
	}
	return out, err
}

// callList is call, and sets the headers of a list of allocations or evaluations.
func callList[Req, Resp any, P readResponse[Resp]](q *request, m *rpc.Method[Req, Resp], req *Req) (*Resp, error) {
	out, err := call(q, m, req)
	if err == nil {
		q.listMeta(*P(out).ReadMeta())
	}
	return out, err
}

// callWrite is call, and sets the header of a write.
func callWrite[Req, Resp any, P writeResponse[Resp]](q *request, m *rpc.Method[Req, Resp], req *Req) (*Resp, error) {
	out, err := call(q, m, req)
	if err == nil {
		q.index(P(out).WriteIndex())
	}
	return out, err
}
