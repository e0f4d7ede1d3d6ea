package explain

import (
	"context"
	"path"
	"strings"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/engine/outcome"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/builds"
)

// sayFailedDeploy tells of an app's last build or release if that has failed, because the scheduler knows only what runs instead.
// It ignores errors: the name may be no app's, and the explanation that follows reports the others.
func sayFailedDeploy(ctx context.Context, o *base.IO, app string) {
	release, build := &apps.Release{}, &builds.Build{}
	history, _, _ := o.Client.Apps().Releases(ctx, app, nil)
	for _, r := range history {
		if r.Number > release.Number {
			release = r
		}
	}
	all, _, _ := o.Client.Builds().List(ctx, nil)
	for _, b := range all {
		if name, _, _ := strings.Cut(path.Base(b.Name), ":"); name == app && b.CreateTime > build.CreateTime {
			build = b
		}
	}
	switch {
	case build.Status == builds.Failed && build.CreateTime > release.CreateTime:
		o.Say("The last build failed %s: %s", base.Ago(build.EndTime), base.Clean(build.Reason))
		o.Say("Look at: steppe build logs %s", base.InNamespace(build.Namespace, build.ID))
	case release.Status == apps.Failed:
		o.Say("The last release, v%d, failed %s: %s", release.Number, base.Ago(release.EndTime), base.Clean(release.Failure))
		for _, line := range outcome.Explain(ctx, o.Client, release) {
			o.Say("%s", base.Clean(line))
		}
	}
}
