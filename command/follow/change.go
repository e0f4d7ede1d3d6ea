package follow

import (
	"context"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model/apps"
)

// Change prints the remarks on a change of an app, and follows its release unless detach is set.
func Change(ctx context.Context, o *base.IO, r *apps.Result, detach bool) error {
	for _, text := range r.Notes {
		o.Say("%s", base.Clean(text))
		o.Result("Notes", text)
	}
	for _, text := range r.Warnings {
		o.Say("%s %s", o.Paint(base.Yellow, "Warning:"), base.Clean(text))
		o.Result("Warnings", text)
	}
	if r.Release == nil {
		return nil
	}
	o.Result("Releases", r.Release)
	if detach {
		o.Say("v%d has begun. See: steppe releases %s", r.Release.Number, base.InNamespace(r.Release.Namespace, r.Release.App))
		return nil
	}
	return Release(ctx, o, r.Release)
}
