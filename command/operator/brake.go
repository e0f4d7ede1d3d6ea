package operator

import (
	"context"
	"fmt"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
)

// BrakeStatus is "operator brake status".
var BrakeStatus = &base.Command{
	Name: "operator brake status", Synopsis: "Show the state of the mass-loss brake",
	Long: "When a large share of the nodes vanishes at once, the brake keeps their work from being replaced immediately: the nodes are held, " +
		"\"disconnected\", and marked down one at a time. A node that returns before its turn keeps its work.",
	Example: "steppe operator brake status",
	New:     base.ShowCluster(api.Cluster.Brake, showBrake),
}

func showBrake(o *base.IO, b *api.Brake, verbose bool) {
	rate := fmt.Sprintf("%d nodes a minute", b.Rate)
	if b.Rate < 0 {
		rate = "none until the brake is released"
	}
	o.Fields(
		"Engaged", base.YesNo(b.Engaged), "Alarm", base.Dash(b.Alarm),
		"Threshold", fmt.Sprintf("%g %% of the nodes, at least %d", 100*b.Threshold, b.MinNodes), "Rate",
		rate, "Last Release", released(b.ReleasedAt, b.ReleasedUntil, time.Now()),
	)
	var rows [][]string
	for _, n := range b.Held {
		rows = append(rows, []string{base.ShortID(n.ID, verbose), n.Name, base.Ago(n.Since * int64(time.Second))})
	}
	o.Section("Held Nodes", []string{"ID", "Name", "Since"}, rows)
}

// released describes when an operator released the mass-loss brake, which delays rescheduling when many nodes vanish, and until
// when it stays off. Both times are unix ns, or 0 for never.
func released(at, until int64, now time.Time) string {
	switch {
	case at == 0:
		return "never"
	case until > now.UnixNano():
		return base.Ago(at) + "; the brake is off until " + base.Time(time.Unix(0, until))
	}
	return base.Ago(at)
}

// BrakeRelease is "operator brake release".
var BrakeRelease = &base.Command{
	Name: "operator brake release", Synopsis: "Replace the work of all disconnected nodes now",
	Long: "Marks all nodes that the mass-loss brake is holding as down, so that their work is replaced, and turns the brake off for ten minutes. " +
		"This is refused if the brake is not holding any node.",
	Example: "steppe operator brake release",
	New:     base.Plain(releaseBrake),
}

func releaseBrake(ctx context.Context, o *base.IO, _ []string) error {
	if err := o.Client.Cluster().ReleaseBrake(ctx); err != nil {
		return err
	}
	o.Say("Brake released")
	return nil
}
