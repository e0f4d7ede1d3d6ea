package api

import (
	"context"
	"net/http"

	"github.com/steppe-project/steppe/model/repos"
)

// Git has the calls for apps that are deployed from git repositories.
type Git struct{ c *Client }

// Git returns the calls for repositories.
func (c *Client) Git() Git { return Git{c} }

// Connect connects an app to a repository, and begins to deploy it.
func (g Git) Connect(ctx context.Context, app string, r *repos.Request) (*repos.Connected, error) {
	return put[repos.Connected](ctx, g.c, appPath(app)+"/git", nil, r)
}

// List lists the apps' repositories, with their previews.
func (g Git) List(ctx context.Context, q *Query) ([]*repos.Source, Meta, error) {
	return get[[]*repos.Source](ctx, g.c, "/v1/git", q)
}

// Get reads an app's repository.
func (g Git) Get(ctx context.Context, app string, q *Query) (*repos.Source, Meta, error) {
	return getObject[repos.Source](ctx, g.c, appPath(app)+"/git", q)
}

// Sync checks the repository now, and deploys the head of a branch even if it has not moved. The branch "" is the app's own.
func (g Git) Sync(ctx context.Context, app, branch string) (*repos.Source, error) {
	return put[repos.Source](ctx, g.c, appPath(app)+"/git/sync", &Query{Params: map[string]string{"branch": branch}}, nil)
}

// Approve lets the commit of a watch go on that waits for a person. commit has at least its first seven digits.
func (g Git) Approve(ctx context.Context, watch, commit string) (*repos.Source, error) {
	return put[repos.Source](ctx, g.c, appPath(watch)+"/git/sync", &Query{Params: map[string]string{"approve": commit}}, nil)
}

// WatchedFiles are those of a watch's directory, by their paths in it.
type WatchedFiles struct{ Files []UploadedFile }

// Plan says what a watch would do if its directory had these files.
func (g Git) Plan(ctx context.Context, watch string, files []UploadedFile) (*ApplyResult, error) {
	return put[ApplyResult](ctx, g.c, appPath(watch)+"/git/plan", nil, &WatchedFiles{files})
}

// Delete forgets an app's repository and deletes its previews. With a branch, it deletes only that preview, until the next commit.
func (g Git) Delete(ctx context.Context, app, branch string) error {
	resp, err := g.c.Do(ctx, http.MethodDelete, appPath(app)+"/git", &Query{Params: map[string]string{"branch": branch}}, nil)
	if err != nil {
		return err
	}
	return resp.Body.Close()
}

// Order is for the task that deploys a commit. It answers no other token.
func (g Git) Order(ctx context.Context) (*repos.Order, error) {
	return put[repos.Order](ctx, g.c, "/v1/git/order", nil, nil)
}

// Report ends that task's work.
func (g Git) Report(ctx context.Context, outcome *repos.Outcome) error {
	_, err := put[struct{}](ctx, g.c, "/v1/git/outcome", nil, outcome)
	return err
}
