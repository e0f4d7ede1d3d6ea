package httpapi

import (
	"errors"
	"io"
	"net/http"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/builds"
)

func (s *Server) buildRoutes() []Route {
	return []Route{
		get("/v1/builds", "List the builds of images, newest first, or start one.", s.listBuilds).ofNamespace(isError).with(http.MethodPut, s.startBuild),
		get("/v1/build/{id}", "Read a build, or cancel it. Its log is that of its allocation.", s.getBuild).with(http.MethodDelete, s.cancelBuild),
		put("/v1/client/allocation/{alloc}/build", "Upload to a running build: first its input with the manifest of its context, then the files that it wants.",
			s.uploadToBuild),
	}
}

func (s *Server) listBuilds(q *request) (any, error) {
	out, err := callRead(q, &msg.BuildList, q.status())
	return orEmpty(out.Builds), err
}

func (s *Server) getBuild(q *request) (any, error) {
	r := q.status()
	r.Prefix = q.r.PathValue("id")
	out, err := callRead(q, &msg.BuildList, r)
	if err != nil {
		return nil, err
	}
	if len(out.Builds) == 0 || out.Builds[0].ID != r.Prefix {
		return nil, model.Errorf(model.CodeNotFound, "there is no build %.100q: see steppe build list", r.Prefix)
	}
	return out.Builds[0], nil
}

func (s *Server) startBuild(q *request) (any, error) {
	var body builds.Request
	if err := q.body(&body, false); err != nil {
		return nil, err
	}
	out, err := call(q, &msg.BuildStart, &msg.BuildStartRequest{WriteOptions: q.writeOptions(), Build: body})
	return out.Build, err
}

func (s *Server) cancelBuild(q *request) (any, error) {
	out, err := call(q, &msg.BuildCancel, &msg.NameRequest{WriteOptions: q.writeOptions(), Name: q.r.PathValue("id")})
	return out.Build, err
}

// uploadToBuild streams the body to the build's process, which enforces the limits on it.
func (s *Server) uploadToBuild(q *request) (any, error) {
	id, err := q.allocID()
	if err != nil {
		return nil, err
	}
	st, err := msg.ClientBuildUpload.Open(q.r.Context(), q.callerFor(id))
	if err != nil {
		return nil, err
	}
	defer st.Close()
	err = st.Send(&msg.BuildPart{WriteOptions: q.writeOptions(), AllocID: id})
	for end := false; err == nil && !end; {
		part := make([]byte, archivePartBytes) // a new buffer each time, because in-process messages are not copied
		n, broken := fill(part, q.r.Body)
		end = errors.Is(broken, io.EOF)
		if broken != nil && !end {
			return nil, bad("the upload ended early: %v", broken)
		}
		err = st.Send(&msg.BuildPart{Data: part[:n]})
	}
	_ = st.CloseSend() // Recv says why a stream has ended early
	receipt, err := st.Recv()
	if err != nil {
		return nil, err
	}
	return receipt, nil
}
