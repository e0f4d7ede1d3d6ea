package gitwatch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/repos"
)

// redeployAll finds the changes of variables that no deploy has followed yet.
func (h *Handlers) redeployAll(ctx context.Context) (err error) {
	for s := range seq.Filter(h.Store.Snapshot().Sources(state.Range{}), isOfApp) {
		err = errors.Join(err, h.redeploy(ctx, s))
	}
	return err
}

// Redeploy does the leader's work for one app or preview at once. The error says why no build follows, and what the user can do.
func (h *Handlers) Redeploy(ctx context.Context, namespace, app string) error {
	snap := h.Store.Snapshot()
	home, _, _ := strings.Cut(repos.OwnerOf(snap.Namespace(namespace)), "/")
	s := snap.Source(cmp.Or(home, namespace), app)
	if s == nil {
		return repos.NotFound(app)
	}
	if err := h.redeploy(ctx, s); err != nil {
		return fmt.Errorf("%w; that is tried again", err)
	}
	for _, b := range cmp.Or(h.Store.Snapshot().Source(s.Namespace, app), s).Branches() {
		if b.Namespace == namespace && b.Ended() {
			return fmt.Errorf("it does not run the newest commit of %s; to build that: steppe git sync %s", b.Name, hint.InNamespace(s.Namespace, app))
		}
	}
	return nil
}

// redeploy deploys those of a source's branches again whose variables for builds or previews have changed.
func (h *Handlers) redeploy(ctx context.Context, s *repos.Source) error {
	snap := h.Store.Snapshot()
	look := &change{Source: s, snap: snap}
	if snap.SchedulerConfig().RestoreHold || !slices.ContainsFunc(s.Branches(), look.isBehind) {
		return nil
	}
	_, err := h.poll(ctx, s, func(c *change, found listing) error {
		if found.err == nil {
			c.catchUp(found.headsWith(&c.Main))
		}
		return found.err
	})
	return err
}

// catchUp never brings code to an app that it would not get anyway.
func (c *change) catchUp(heads map[string]string) {
	for _, b := range seq.Select(c.Branches(), c.isBehind) {
		head := cmp.Or(heads[b.Name], b.Commit)
		pending := c.Watch && head != b.Commit || !b.Ended() && head == b.Commit
		if pending || c.lacksVariables(b) || head == runningCommit(c.snap, b, c.App) {
			c.want(b, head)
		} else {
			b.BuildChange = lastBuildChange(c.snap, b, c.App)
		}
	}
}

func (c *change) isBehind(b *repos.Branch) bool {
	answered := c.snap.Release(b.Namespace, c.App, b.BuildChange)
	dropped := answered != nil && answered.Status == apps.Failed // a build may have got its values
	return b.Commit != "" && (dropped || lastBuildChange(c.snap, b, c.App) > b.BuildChange || c.lacksVariables(b))
}

func (c *change) lacksVariables(b *repos.Branch) bool {
	return b != &c.Main && b.Variables != c.snap.App(c.Namespace, c.App).PreviewsVersion()
}

// lastBuildChange returns the number of the newest release that has stored a new variable for builds, or 0.
func lastBuildChange(snap *state.Snapshot, b *repos.Branch, app string) int {
	for _, r := range slices.Backward(snap.Releases(b.Namespace, app)) {
		if r.ChangesBuild && (r.WasLive() || r.Status == apps.Starting || r.Status == apps.Cancelled) {
			return r.Number
		}
	}
	return 0
}

// runningCommit returns the commit of an app's newest release that has not failed.
func runningCommit(snap *state.Snapshot, b *repos.Branch, app string) string {
	for _, r := range slices.Backward(snap.Releases(b.Namespace, app)) {
		if r.Status == apps.Live || r.Status == apps.Starting {
			return r.Commit
		}
	}
	return ""
}
