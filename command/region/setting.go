package region

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

// Follow shows the answer to a change in the region of o, and waits for its release.
type Follow func(o *base.IO, out *apps.Result) error

// Change makes a change of settings in the agent's region, and then in the app's others, unless the user has chosen one. A change
// that fails in the first region goes no further. After that, no region holds up the rest, because the change may replace a
// leaked secret. The error names those that lack it.
func Change(ctx context.Context, o *base.IO, app string, change *apps.Change, follow Follow) error {
	out, err := o.Client.Apps().Change(ctx, app, change, nil)
	if err != nil {
		return err
	}
	if chosen(o) || len(out.OtherRegions) == 0 {
		return follow(o, out)
	}
	home, err := o.Client.Regions().Status(ctx, "")
	if err == nil {
		err = follow(o.InRegion(home.Name), withoutRegions(out))
	}
	if err != nil {
		o.Say("Nothing was changed in %s.", base.Clean(strings.Join(out.OtherRegions, ", ")))
		return err
	}
	var missed []string
	for _, name := range out.OtherRegions {
		if there := o.InRegion(name); reported(there, changeThere(ctx, there, home.Name, app, change, follow)) != nil {
			missed = append(missed, name)
		}
	}
	if len(missed) > 0 {
		return fmt.Errorf("the change has not reached %s: repeat the command with -region %s", strings.Join(missed, ", "), missed[0])
	}
	return nil
}

func changeThere(ctx context.Context, o *base.IO, home, app string, change *apps.Change, follow Follow) error {
	soon, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if _, err := o.Client.Regions().Status(soon, ""); err != nil {
		return explain(err)
	}
	if change.Image != "" {
		namespace := cmp.Or(o.Client.Config().Namespace, model.DefaultNamespace)
		if _, err := o.Client.Regions().CopyImage(ctx, namespace, change.Image, []string{home}, change.DryRun); err != nil {
			return err
		}
	}
	// Look before writing: the app of that name may have been parted from the others.
	trial := *change
	trial.DryRun = true
	out, err := o.Client.Apps().Change(ctx, app, &trial, nil)
	if err == nil && len(out.OtherRegions) == 0 {
		return model.Errorf(model.CodeConflict, "%s is this region's own", app)
	}
	if err == nil && !change.DryRun {
		out, err = o.Client.Apps().Change(ctx, app, change, nil)
	}
	if err != nil {
		return err
	}
	return follow(o, withoutRegions(out))
}

// withoutRegions drops the warning about other regions, which the command takes care of.
func withoutRegions(out *apps.Result) *apps.Result {
	if len(out.OtherRegions) > 0 && len(out.Warnings) > 0 {
		out.Warnings = out.Warnings[:len(out.Warnings)-1]
	}
	return out
}
