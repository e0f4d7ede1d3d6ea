package job

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/follow"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/kinds"
)

// awaitGoals follows what a change has begun. All of it goes on at the same time, so one failure does not end the wait for the rest.
func (a *applier) awaitGoals(ctx context.Context, o *base.IO, begun *kinds.Result) error {
	var failed []string
	await := func(namespace, name string, goal func() error) {
		if ctx.Err() != nil {
			return
		}
		name = base.Clean(o.Name(namespace, name))
		o.Say("\n%s:", name)
		err := goal()
		if exit, isExit := errors.AsType[*base.Exit](err); err != nil && (!isExit || exit.Text != "") {
			o.Say("%v", err)
		}
		if err != nil {
			failed = append(failed, name)
		}
	}
	for _, r := range begun.Releases {
		await(r.Namespace, r.App, func() error { return follow.Release(ctx, o, r) })
	}
	for _, j := range begun.Jobs {
		if !slices.ContainsFunc(begun.Releases, func(r *apps.Release) bool { return r.Namespace == j.Namespace && r.App == j.App }) {
			await(j.Namespace, j.ID, func() error { return a.end(ctx, o, &api.Registered{EvalID: j.EvalID}, j.ID, j.Namespace) })
		}
	}
	for _, app := range begun.Deploys {
		await(app.Namespace, app.ID, func() error {
			source, _, err := o.Client.Git().Get(ctx, app.ID, &api.Query{Namespace: app.Namespace})
			if err != nil {
				return err
			}
			return follow.Commit(ctx, o, source, "")
		})
	}
	if ctx.Err() != nil || len(failed) == 0 {
		return ctx.Err()
	}
	return &base.Exit{Code: base.ExitError, Text: fmt.Sprintf("The files are applied, but these have not reached their goal: %s", strings.Join(failed, ", "))}
}
