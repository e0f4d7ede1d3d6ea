package httpapi

import (
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model/apps"
)

func (s *Server) releaseRoutes() []Route {
	return []Route{
		get("/v1/app/{name}/releases", "List an app's releases, newest first.", s.listReleases),
		put("/v1/app/{name}/rollback", "Bring back the code and variables of an earlier release, or take back the one in progress.", s.rollBack),
		put("/v1/app/{name}/promote", "Release the images that another app runs, with this app's own settings.", s.promote),
	}
}

func (s *Server) listReleases(q *request) (any, error) {
	out, err := callRead(q, &msg.ReleaseList, &msg.IDQuery{QueryOptions: q.query, ID: q.r.PathValue("name")})
	if err != nil {
		return nil, err
	}
	for _, r := range out.Releases {
		fillRelease(r)
	}
	return orEmpty(out.Releases), nil
}

func (s *Server) rollBack(q *request) (any, error) {
	var body apps.Rollback
	if err := q.body(&body, true); err != nil {
		return nil, err
	}
	out, err := callWrite(q, &msg.Rollback, &msg.RollbackRequest{WriteOptions: q.writeOptions(), Name: q.r.PathValue("name"), Rollback: body})
	if err != nil {
		return nil, err
	}
	fillRelease(out.Result.Release)
	return out.Result, nil
}

func (s *Server) promote(q *request) (any, error) {
	var body apps.Promotion
	if err := q.body(&body, false); err != nil {
		return nil, err
	}
	out, err := callWrite(q, &msg.AppPromote, &msg.AppPromoteRequest{WriteOptions: q.writeOptions(), Name: q.r.PathValue("name"), From: body})
	if err != nil {
		return nil, err
	}
	fillRelease(out.Result.Release)
	return out.Result, nil
}

// fillRelease gives a release, which may be nil, empty lists in place of null.
func fillRelease(r *apps.Release) {
	if r != nil {
		r.Steps, r.Parts = orEmpty(r.Steps), orEmpty(r.Parts)
	}
}
