package httpapi

import (
	"strings"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
)

func (s *Server) allocRoutes() []Route {
	return []Route{
		get("/v1/allocations", "List allocations. With `programs`, each has the images or commands of its tasks.", s.listAllocs).
			paged().ofNamespace(isErrorIfStrict),
		get("/v1/allocation/{id}", "Read an allocation with its job.", s.getAlloc),
		put("/v1/allocation/{id}/stop", "Stop an allocation; another is placed.", s.stopAlloc),
	}
}

func (s *Server) listAllocs(q *request) (any, error) {
	if err := checkPrefix(q.query.Prefix); err != nil {
		return nil, err
	}
	resources, err := q.flag("resources")
	if err != nil {
		return nil, err
	}
	reach, err := q.flag("reach")
	if err != nil {
		return nil, err
	}
	programs, err := q.flag("programs")
	if err != nil {
		return nil, err
	}
	states := true
	if q.r.URL.Query().Has("task_states") {
		if states, err = q.flag("task_states"); err != nil {
			return nil, err
		}
	}
	out, err := callList(q, &msg.AllocList, &msg.AllocListRequest{
		QueryOptions: q.query, Resources: resources, TaskStates: states, Reach: reach, Programs: programs,
	})
	return orEmpty(out.Allocs), err
}

// checkPrefix refuses a prefix that cannot be the start of a UUID.
func checkPrefix(p string) error {
	if strings.Trim(p, "0123456789abcdefABCDEF-") != "" {
		return bad("prefix %q is not the beginning of an id (hexadecimal digits and dashes)", p)
	}
	if len(p) > 36 {
		return bad("prefix %q is longer than an id", p)
	}
	return nil
}

func (s *Server) getAlloc(q *request) (any, error) {
	out, err := callRead(q, &msg.AllocGet, &msg.IDQuery{QueryOptions: q.query, ID: q.r.PathValue("id")})
	if err != nil {
		return nil, err
	}
	if out.Alloc == nil {
		return nil, model.Errorf(model.CodeNotFound, "alloc not found")
	}
	return out.Jobs.Attach(out.Alloc).Public(), nil
}

func (s *Server) stopAlloc(q *request) (any, error) {
	noDelay, err := q.flag("no_shutdown_delay")
	if err != nil {
		return nil, err
	}
	reschedule, err := q.flag("reschedule")
	if err != nil {
		return nil, err
	}
	out, err := callWrite(q, &msg.AllocStop, &msg.AllocStopRequest{
		WriteOptions: q.writeOptions(), AllocID: q.r.PathValue("id"), NoShutdownDelay: noDelay, Reschedule: reschedule,
	})
	if err != nil {
		return nil, err
	}
	return struct {
		EvalID string
		Index  uint64
	}{out.EvalID, out.Index}, nil
}
