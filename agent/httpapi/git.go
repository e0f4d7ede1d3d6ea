package httpapi

import (
	"cmp"
	"encoding/json"
	"net/http"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/model/repos"
)

// maxHookBytes is small, because anybody can send a webhook's body to the leader.
const maxHookBytes = 1 << 20

func (s *Server) gitRoutes() []Route {
	return []Route{
		get("/v1/git", "List the git repositories of apps, with their previews, and the watches of files, whose names end in .set.", s.listSources).
			ofNamespace(isError),
		get("/v1/app/{name}/git", "Read an app's repository, connect and deploy one, or forget it. With branch, delete only that preview.", s.getSource).
			with(http.MethodPut, s.connectSource).with(http.MethodDelete, s.deleteSource),
		put("/v1/app/{name}/git/sync", "Check the repository now, and deploy the head of the app's branch, or of a preview's, again. "+
			"With approve, the commit of that ID goes on if it waits for a person.", s.syncSource),
		put("/v1/app/{name}/git/plan", "Plan files in the place of a watch's directory, with that watch's rights. It writes nothing.", s.planSource),
		put("/v1/app/{name}/git/hook", "The webhook for GitHub, GitLab and Gitea. With a valid signature, it has the repository checked now.", s.gitHook),
		put("/v1/git/order", "For Steppe's own task that deploys a commit: what to deploy.", s.gitOrder),
		put("/v1/git/outcome", "For that task: report its outcome.", s.gitOutcome),
	}
}

func (s *Server) listSources(q *request) (any, error) {
	out, err := callRead(q, &msg.GitList, q.status())
	return orEmpty(out.Sources), err
}

func (s *Server) getSource(q *request) (any, error) {
	r := q.status()
	r.Prefix = q.r.PathValue("name")
	out, err := callRead(q, &msg.GitList, r)
	if err != nil {
		return nil, err
	}
	if len(out.Sources) == 0 || out.Sources[0].App != r.Prefix {
		return nil, repos.NotFound(r.Prefix)
	}
	return out.Sources[0], nil
}

func (s *Server) planSource(q *request) (any, error) {
	var body api.WatchedFiles
	if err := q.bodyWithin(&body, false, maxChangeBytes); err != nil {
		return nil, err
	}
	r := &msg.GitPlanRequest{WriteOptions: q.writeOptions(), Name: strings.TrimSuffix(q.r.PathValue("name"), repos.FilesSuffix)}
	for _, f := range body.Files {
		r.Files = append(r.Files, msg.File{Name: f.Name, Data: append(f.Base64, f.Content...), Executable: f.Executable})
	}
	release, err := q.takeTurn(s.watchPlans, parseWait, "plans")
	if err != nil {
		return nil, err
	}
	defer release()
	q.releaseLargeBody() // the plan may need that itself
	out, err := call(q, &msg.GitPlan, r)
	if err != nil {
		return nil, err
	}
	var result api.ApplyResult
	return &result, json.Unmarshal(out.Result, &result)
}

func (s *Server) connectSource(q *request) (any, error) {
	var body repos.Request
	if err := q.body(&body, false); err != nil {
		return nil, err
	}
	return call(q, &msg.GitConnect, &msg.GitRequest{WriteOptions: q.writeOptions(), Name: q.r.PathValue("name"), Connect: body})
}

func (q *request) branchRequest() *msg.GitRequest {
	return &msg.GitRequest{WriteOptions: q.writeOptions(), Name: q.r.PathValue("name"), Branch: q.param("branch")}
}

func (s *Server) deleteSource(q *request) (any, error) {
	return call(q, &msg.GitDelete, q.branchRequest())
}

func (s *Server) syncSource(q *request) (any, error) {
	r := q.branchRequest()
	r.Approve = q.param("approve")
	out, err := call(q, &msg.GitSync, r)
	return out.Source, err
}

func (s *Server) gitHook(q *request) (any, error) {
	body, err := q.rawBody(maxHookBytes)
	if err != nil {
		return nil, err
	}
	header := q.r.Header
	return call(q, &msg.GitHook, &msg.GitHookRequest{
		WriteOptions: q.writeOptions(), Name: q.r.PathValue("name"), Body: body, Secret: header.Get("X-Gitlab-Token"),
		Signature: cmp.Or(strings.TrimPrefix(header.Get("X-Hub-Signature-256"), "sha256="), header.Get("X-Gitea-Signature")),
	})
}

func (s *Server) gitOrder(q *request) (any, error) {
	return call(q, &msg.GitOrder, &msg.GitRequest{WriteOptions: q.writeOptions()})
}

func (s *Server) gitOutcome(q *request) (any, error) {
	var body repos.Outcome
	if err := q.body(&body, false); err != nil {
		return nil, err
	}
	return call(q, &msg.GitReport, &msg.GitRequest{WriteOptions: q.writeOptions(), Outcome: body})
}
