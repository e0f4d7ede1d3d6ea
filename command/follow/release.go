package follow

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/engine/outcome"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

// Release prints the steps of a release and its outcome, and keeps *r up to date. It returns an Exit unless the release went live.
func Release(ctx context.Context, o *base.IO, r *apps.Release) error {
	if err := awaitRelease(ctx, o, r, 0, false); err != nil {
		return err
	}
	if !r.WasLive() {
		return sayFailure(ctx, o, r)
	}
	o.Say("v%d is live%s", r.Number, strings.TrimSuffix(": "+base.Clean(r.Reason), ": "))
	for _, line := range outcome.Files(ctx, o.Client, r) {
		o.Say("%s", base.Clean(line))
	}
	switch {
	case r.WatchedUntil != 0 && o.WaitsForWatch:
		o.Say(outcome.Watched)
	case r.WatchedUntil != 0:
		o.Say(outcome.Watched + " To wait for that, add -wait-watch.")
	case o.WaitsForWatch && r.KeptDespite() == "":
		o.Say("This release is not watched, so there is nothing to wait for.")
	}
	return Watch(ctx, o, r)
}

// Watch waits for the end of a live release's watch, if the user has asked for that. It returns an Exit if the release has gone bad.
func Watch(ctx context.Context, o *base.IO, r *apps.Release) error {
	if !o.WaitsForWatch || r.WatchedUntil == 0 && !r.Withdrawn && r.KeptDespite() == "" {
		return nil
	}
	if err := awaitRelease(ctx, o, r, len(r.Steps), true); err != nil {
		return err
	}
	if !r.WasLive() {
		return sayFailure(ctx, o, r)
	}
	if r.KeptDespite() != "" {
		o.Say("v%d has not passed its watch, and was not taken back. See: steppe releases %s", r.Number, base.InNamespace(r.Namespace, r.App))
		return &base.Exit{Code: base.ExitError}
	}
	o.Say("The watch is over, and v%d is %s.", r.Number, r.Status)
	return nil
}

func sayFailure(ctx context.Context, o *base.IO, r *apps.Release) error {
	if r.Status == apps.Cancelled {
		o.Say("v%d was cancelled: %s", r.Number, base.Clean(r.Failure))
	} else {
		o.Say("v%d failed: %s", r.Number, base.Clean(r.Failure))
	}
	for _, line := range outcome.Explain(ctx, o.Client, r) {
		o.Say("%s", base.Clean(line))
	}
	if r.Unplaced {
		return &base.Exit{Code: base.ExitPlacement}
	}
	return &base.Exit{Code: base.ExitError}
}

// awaitRelease updates *r until the release has ended, or with watch until its watch has too. It prints the steps after those already shown.
func awaitRelease(ctx context.Context, o *base.IO, r *apps.Release, shown int, watch bool) error {
	changes := base.Watch(o, api.Query{Namespace: r.Namespace, Wait: followWait}, func(ctx context.Context, q *api.Query) ([]*apps.Release, api.Meta, error) {
		return o.Client.Apps().Releases(ctx, r.App, q)
	})
	changes.Pause = pace
	for {
		for ; shown < len(r.Steps); shown++ {
			o.Say("  %s", base.Clean(r.Steps[shown]))
		}
		if !r.Status.Active() && (!watch || r.WatchedUntil == 0) {
			return nil
		}
		list, err := changes.Next(ctx)
		if errors.Is(err, context.Canceled) {
			o.Say("No longer following; the release continues. See: steppe releases %s", base.InNamespace(r.Namespace, r.App))
		}
		if err != nil {
			return err
		}
		now := seq.Find(slices.Values(list), func(other *apps.Release) bool { return other.Number == r.Number })
		if now == nil {
			return model.Errorf(model.CodeNotFound, "v%d of %q has failed before it had a job, or the app was deleted or restored: see steppe timeline %s",
				r.Number, r.App, base.InNamespace(r.Namespace, r.App))
		}
		*r = *now
	}
}
