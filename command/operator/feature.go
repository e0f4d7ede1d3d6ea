package operator

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"strings"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
)

// FeatureList is "operator feature list".
var FeatureList = &base.Command{
	Name: "operator feature list", Synopsis: "Show which feature levels the cluster has, and could have",
	Long: "During an upgrade, servers of different versions use only the features that all of them support. " +
		"These are numbered as feature levels. Once every server supports a new level, " +
		"it is activated at the first use of one of its features, or after a week. Until then, you can still go back to the older binary.",
	Example: "steppe operator feature list",
	New:     base.ShowCluster(api.Cluster.Features, listFeatures),
}

func listFeatures(o *base.IO, r *api.Features, _ bool) {
	since := "from the start"
	if r.ActivatedAt != 0 {
		since = base.Ago(r.ActivatedAt)
	}
	next := "none: this is the newest level"
	switch {
	case r.Possible > r.Active && len(r.HeldBy) > 0:
		next = fmt.Sprintf("%d, by hand: steppe operator feature activate (held by %s), or when an unfinished steppe upgrade ends",
			r.Possible, strings.Join(r.HeldBy, ", "))
	case r.KeptUntil != 0:
		next = fmt.Sprintf("%d, at the first use of a new feature, with steppe operator feature activate, or at %s",
			r.Possible, base.Time(time.Unix(0, r.KeptUntil)))
	case r.Possible > r.Active:
		next = fmt.Sprintf("%d, automatically, once all servers have been healthy for a while", r.Possible)
	case len(r.Lacking) > 0:
		next = "none yet: " + strings.Join(r.Lacking, ", ")
	}
	o.Fields("Level", fmt.Sprint(r.Active), "Activated", since, "Next", next)
	if len(r.WaitingFixes) > 0 {
		o.Title("Fixes That Wait for It")
		for _, fix := range r.WaitingFixes {
			o.Print("- %s", base.Clean(fix))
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
	Long: "This cannot be undone: afterwards, a server whose older binary does not support the level refuses to start. Without -level, the command " +
		"activates the highest level that all servers support. The leader does this at the first use of a new feature, or after a week, " +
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
