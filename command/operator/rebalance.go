package operator

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model/insight"
)

// maxMoves bounds what is listed without -verbose.
const maxMoves = 30

// Rebalance is "operator rebalance".
var Rebalance = &base.Command{
	Name: "operator rebalance", Synopsis: "Show which running services would move to better nodes",
	Long: "The command changes nothing, and works whether or not rebalancing is on: " +
		"it works out where the scheduler would place each healthy service instance today, " +
		"and lists the instance if another node scores better by at least the minimum gain. " +
		"To have the moves carried out, run: steppe operator scheduler set-config -rebalance true",
	Example: "steppe operator rebalance\nsteppe operator rebalance -json",
	New:     base.WithData(showRebalancing),
}

func showRebalancing(ctx context.Context, o *base.IO, _ []string, data base.DataOptions) error {
	r, _, err := o.Client.Forecasts().Rebalance(ctx, nil)
	if err != nil {
		return err
	}
	if done, err := o.Data(data, r); done {
		return err
	}
	o.Fields(
		"Enabled", base.YesNo(r.Enabled), "Rate", fmt.Sprintf("%d moves a minute", r.MaxMoves), "Minimum Gain", fmt.Sprintf("%g", r.MinGain),
		"Moves", total(r), "Waits", base.Dash(r.Unrest),
	)
	if r.Total == 0 {
		return nil
	}
	o.Title("Moves")
	var rows [][]string
	for i, m := range r.Moves {
		if i == maxMoves && !data.Verbose {
			break
		}
		before := fmt.Sprintf("%.2f", m.Before)
		if m.Unfit {
			before = "-"
		}
		rows = append(rows, []string{
			base.ShortID(m.AllocID, data.Verbose), o.Name(m.Namespace, m.Name), cmp.Or(m.From.Name, m.From.ID),
			cmp.Or(m.To.Name, m.To.ID), fmt.Sprintf("%s → %.2f", before, m.After), m.Reason,
		})
	}
	o.Table([]string{"Alloc", "Name", "From", "To", "Score", "Why"}, rows)
	if more := r.Total - len(rows); more > 0 {
		hint := "; -verbose lists more"
		if data.Verbose {
			hint = ""
		}
		o.Print("and %d more%s", more, hint)
	}
	return nil
}

// total describes how many moves there are, and how long they take.
func total(r *insight.Rebalancing) string {
	switch {
	case r.Total == 0:
		return "none: every instance is where it would be placed now, or nearly as good"
	case r.More:
		return fmt.Sprintf("more than %d, in more than %s", r.Total, span(r.Takes))
	}
	return fmt.Sprintf("%d, in %s", r.Total, span(r.Takes))
}

func span(d time.Duration) string {
	if d < time.Minute {
		return "a minute"
	}
	return "about " + d.String()
}
