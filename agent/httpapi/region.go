package httpapi

import (
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/regions"
)

// foreign reports whether the request is for another region than the agent's.
func (q *request) foreign() bool { return q.query.Region != "" && q.query.Region != q.s.cfg.Region }

// servers returns a caller for the servers of the request's region.
func (q *request) servers() rpc.Caller {
	servers := q.s.cfg.Servers
	if q.foreign() {
		servers = rpc.InRegion(servers, q.query.Region)
	}
	if !q.at.IsZero() {
		return q.inThePast(servers)
	}
	return servers
}

// mayUseNode reports whether this agent's own node may answer the request. It knows only the present of its own region.
func (q *request) mayUseNode() bool { return !q.foreign() && q.at.IsZero() && q.s.cfg.Local != nil }

// knownRegion returns an error if the request's region is unknown.
func (q *request) knownRegion() error {
	out, err := msg.StatusRegions.Call(q.r.Context(), q.s.cfg.Servers, &msg.StatusRequest{})
	if err != nil {
		return err
	}
	if !slices.Contains(out.Values, q.query.Region) {
		return model.Errorf(model.CodeInternal, rpc.NoPathToRegion)
	}
	return nil
}

// own wraps a handler that modifies or monitors this agent, so that it refuses requests for another region.
func own(h Handler) Handler {
	return func(q *request) (any, error) {
		if q.foreign() {
			return nil, bad("this is about the agent that is asked, which is of region %q: ask an agent of region %q", q.s.cfg.Region, q.query.Region)
		}
		return h(q)
	}
}

func (s *Server) regionStatus(q *request) (any, error) {
	r := &msg.RegionQuery{QueryOptions: q.query}
	for name := range strings.FieldsFuncSeq(q.param("capabilities"), func(c rune) bool { return c == ',' }) {
		r.AnyOf = append(r.AnyOf, acl.Capability(name))
	}
	out, err := call(q, &msg.RegionStatus, r)
	return &out.Status, err
}

func (s *Server) regionFollow(q *request) (any, error) {
	var body regions.Follow
	if err := q.body(&body, false); err != nil {
		return nil, err
	}
	out, err := call(q, &msg.RegionFollow, &msg.RegionFollowRequest{WriteOptions: q.writeOptions(), Follow: body})
	return &out.Status, err
}

func (s *Server) imageCopy(q *request) (any, error) {
	var body struct {
		Name   string
		From   []string
		DryRun bool
	}
	if err := q.body(&body, false); err != nil {
		return nil, err
	}
	if body.Name == "" || len(body.From) == 0 {
		return nil, bad("an image (Name) and regions (From) must be named")
	}
	r := &msg.ImageCopyRequest{WriteOptions: q.writeOptions(), Name: body.Name, From: body.From, DryRun: body.DryRun}
	out, err := call(q, &msg.ImageCopy, r)
	return struct{ Copied bool }{out.Value}, err
}
