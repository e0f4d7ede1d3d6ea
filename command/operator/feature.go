package operator

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
)

// FeatureList is "operator feature list".
var FeatureList = &base.Command{
	Name: "operator feature list", Synopsis: "Show which feature levels the cluster has, and could have",
	Long: "Each release has a feature level, which is the version of the data that its servers write. " +
		"A new level is activated when every server has installed the release. Until then, its features are refused.",
	Example: "steppe operator feature list",
	New:     base.ShowCluster(api.Cluster.Features, listFeatures),
}

func listFeatures(o *base.IO, r *api.Features, _ bool) {
	next := "none: this is the newest level"
	switch {
	case len(r.Obstacles) > 0:
		next = fmt.Sprintf("%d, once the obstacles below are removed", r.Understood)
	case r.Possible > r.Active && len(r.HeldBy) > 0:
		next = fmt.Sprintf("%d, by hand: steppe operator feature activate (held by %s), or when an unfinished steppe upgrade ends",
			r.Possible, strings.Join(r.HeldBy, ", "))
	case r.Possible > r.Active:
		next = fmt.Sprintf("%d, in a moment", r.Possible)
	case len(r.Lacking) > 0:
		next = "none yet: " + strings.Join(r.Lacking, ", ")
	}
	o.Fields("Level", fmt.Sprint(r.Active), "Activated", base.Ago(r.ActivatedAt), "Next", next)
	if len(r.Obstacles) > 0 {
		o.Title("Obstacles")
		for _, obstacle := range r.Obstacles {
			o.Print("- %s", base.Clean(obstacle))
		}
	}
	o.Title("Levels")
	var rows [][]string
	for _, l := range r.Levels {
		rows = append(rows, []string{fmt.Sprint(l.Level), l.Name, base.YesNo(l.Active), l.Text})
	}
	o.Table([]string{"Level", "Name", "Active", "What It Brings"}, rows)
	o.Title("Servers")
	rows = nil
	for _, s := range r.Servers {
		understands, by := "unknown", "itself"
		if s.Understands > 0 {
			understands = fmt.Sprint(s.Understands)
		}
		if s.Holds {
			by = "hand"
		}
		rows = append(rows, []string{cmp.Or(s.Name, s.ID), s.Status, base.YesNo(s.Member), understands, by})
	}
	o.Table([]string{"Name", "Status", "Member", "Understands", "Activates By"}, rows)
}

// FeatureActivate is "operator feature activate".
var FeatureActivate = &base.Command{
	Name: "operator feature activate", Synopsis: "Activate a feature level that all servers understand",
	Long: "Afterwards, a server of the previous release refuses to start. The leader does this by itself when the upgrade is installed, " +
		"unless a server has feature_activation = \"manual\".",
	Example: "steppe operator feature activate",
	New:     func() base.Runner { return &featureActivate{} },
}

type featureActivate struct{ level int }

func (f *featureActivate) Flags(fs *flag.FlagSet) {
	fs.IntVar(&f.level, "level", 0, "The `level` to activate.")
}

func (f *featureActivate) Run(ctx context.Context, o *base.IO, _ []string) error {
	if f.level < 0 {
		return model.Errorf(model.CodeInvalid, "-level %d: levels start at 1; see steppe operator feature list", f.level)
	}
	level, err := o.Client.Cluster().ActivateFeature(ctx, f.level)
	if err != nil {
		return err
	}
	o.Say("Feature level %d is active", level)
	return nil
}

// FeatureLower is "operator feature lower".
var FeatureLower = &base.Command{
	Name: "operator feature lower", Synopsis: "Return to the feature level of the previous release",
	Long: "Run this before you put the previous binaries back by hand; steppe upgrade -back does it by itself. It says what is dropped, and asks. " +
		"A server must have feature_activation = \"manual\", or the level would rise again.",
	Example: "steppe operator feature lower",
	New:     func() base.Runner { return &featureLower{} },
}

type featureLower struct{ yes bool }

func (f *featureLower) Flags(fs *flag.FlagSet) { fs.BoolVar(&f.yes, "yes", false, "Do not ask.") }

func (f *featureLower) Run(ctx context.Context, o *base.IO, _ []string) error {
	plan, err := o.Client.Cluster().LowerFeature(ctx, true)
	if err != nil {
		return err
	}
	if o.SayLowering(plan) && !f.yes {
		if err := o.Confirm(ctx); err != nil {
			return err
		}
	}
	done, err := o.Client.Cluster().LowerFeature(ctx, false)
	if err != nil {
		return err
	}
	if len(done.Unready) > 0 {
		return fmt.Errorf("the feature level is lowered, but the previous version cannot start on these servers yet: %s. Repair them, and run this again",
			base.Clean(strings.Join(done.Unready, "; ")))
	}
	o.Say("The cluster is at feature level %d, and every server can start the previous version.", plan.Level)
	return nil
}
