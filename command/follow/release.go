package follow

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

// Release prints the steps of a release and its outcome, and keeps *r up to date. It returns an Exit unless the release went live.
func Release(ctx context.Context, o *base.IO, r *apps.Release) error {
	if err := AwaitRelease(ctx, o, r, o.Say); err != nil {
		return err
	}
	switch r.Status {
	case apps.Live, apps.Replaced:
		o.Say("v%d is live%s", r.Number, strings.TrimSuffix(": "+base.Clean(r.Reason), ": "))
		return nil
	case apps.Cancelled:
		o.Say("v%d was cancelled: %s", r.Number, base.Clean(r.Failure))
	default:
		o.Say("v%d failed: %s", r.Number, base.Clean(r.Failure))
	}
	if r.FailedTask != "" {
		for _, stderr := range []bool{false, true} {
			for _, line := range lastOutput(ctx, o, r.FailedAlloc, r.FailedTask, stderr) {
				o.Say("  | %s", base.Clean(line))
			}
		}
	}
	if r.Serving > 0 {
		o.Say("v%d still serves.", r.Serving)
	}
	if r.FailedAlloc != "" {
		o.Say("Look at: steppe alloc status %s; steppe logs %[1]s", base.InNamespace(r.Namespace, base.ShortID(r.FailedAlloc, false)))
	}
	if r.Unplaced {
		return &base.Exit{Code: base.ExitPlacement}
	}
	return &base.Exit{Code: base.ExitError}
}

// AwaitRelease updates *r until the release has ended, and passes its steps to say.
func AwaitRelease(ctx context.Context, o *base.IO, r *apps.Release, say func(format string, args ...any)) error {
	changes := base.Watch(o, api.Query{Namespace: r.Namespace, Wait: followWait}, func(ctx context.Context, q *api.Query) ([]*apps.Release, api.Meta, error) {
		return o.Client.Apps().Releases(ctx, r.App, q)
	})
	changes.Pause, changes.OnSilence = pace, o.SaySilence(say)
	for shown := 0; ; {
		for ; shown < len(r.Steps); shown++ {
			say("  %s", base.Clean(r.Steps[shown]))
		}
		if !r.Status.Active() {
			return nil
		}
		list, err := changes.Next(ctx)
		if errors.Is(err, context.Canceled) {
			say("No longer following; the release continues. See: steppe releases %s", base.InNamespace(r.Namespace, r.App))
		}
		if err != nil {
			return err
		}
		now := seq.Find(slices.Values(list), func(other *apps.Release) bool { return other.Number == r.Number })
		if now == nil {
			return model.Errorf(model.CodeNotFound, "v%d of %q is gone: the app was deleted or restored meanwhile", r.Number, r.App)
		}
		*r = *now
	}
}
