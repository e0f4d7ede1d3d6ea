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
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/repos"
)

// Rebuild deploys the commit that an app or a preview runs once more, because a variable of its build has changed. It never brings
// other code. The error says what the user can do instead.
func (h *Handlers) Rebuild(ctx context.Context, namespace, app string) error {
	snap := h.Store.Snapshot()
	home, _, _ := strings.Cut(repos.OwnerOf(snap.Namespace(namespace)), "/")
	s := snap.Source(cmp.Or(home, namespace), app)
	if s == nil {
		return errors.New("run steppe deploy in its directory")
	}
	_, err := h.poll(ctx, s, func(c *change, found listing) error {
		i := slices.IndexFunc(c.Branches(), func(b *repos.Branch) bool { return b.Namespace == namespace })
		if found.err != nil || i < 0 {
			return cmp.Or(found.err, errors.New("its branch is gone"))
		}
		b := c.Branches()[i]
		head, err := found.Head(b.Name)
		if err != nil {
			return err
		}
		if pending := c.Watch && (head != b.Commit || !b.Ended()); !pending && head != runningCommit(c.snap, b, app) {
			return fmt.Errorf("it does not run the newest commit of %s", b.Name)
		}
		c.want(b, head)
		return nil
	})
	if err != nil {
		return fmt.Errorf("%w; to build that: steppe git sync %s", err, hint.InNamespace(s.Namespace, app))
	}
	return nil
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

// RenewPreviews deploys an app's previews again, so that they get its new variables for previews. It returns their number.
func (h *Handlers) RenewPreviews(ctx context.Context, namespace, app string) (int, error) {
	s := h.Store.Snapshot().Source(namespace, app)
	if s == nil {
		return 0, nil
	}
	_, err := h.update(ctx, s, func(c *change) error {
		for _, b := range c.Branches()[1:] {
			c.want(b, b.Commit)
		}
		return nil
	})
	return len(s.Previews), err
}
