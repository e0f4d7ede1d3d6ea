package base

import (
	"context"
	"time"

	"github.com/steppe-project/steppe/model"
)

// holdPatience is the timeout for checking whether scheduling is paused after a restore. It is short, because the answer is optional.
const holdPatience = 2 * time.Second

// OnHold reports whether scheduling is known to be paused because another cluster's snapshot was restored. The nodes of the
// original cluster are then still listed as ready.
func (o *IO) OnHold(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, holdPatience)
	defer cancel()
	c, _, err := o.Client.Cluster().SchedulerConfig(ctx)
	return err == nil && c != nil && c.RestoreHold
}

// SayHold tells the user when scheduling is on hold after a restore.
func (o *IO) SayHold(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, holdPatience)
	defer cancel()
	if !o.OnHold(ctx) {
		return
	}
	text := model.SnapshotHoldText
	if s, err := o.Client.Backups().Status(ctx); err == nil {
		text = s.Config.HoldText()
	}
	o.Say("Note: %s", text)
}

// SayTakeover says what releasing a restored cluster takes from the original, and reports whether there is anything.
func (o *IO) SayTakeover(ctx context.Context) (bool, error) {
	s, err := o.Client.Ingress().DNS(ctx)
	if err != nil {
		return false, err
	}
	for _, z := range s.Zones {
		o.Say("The records in %s will point to this cluster, even if the original still runs. For a rehearsal, first run: steppe dns disconnect %[1]s",
			Clean(z.Name))
	}
	if s.Floating != nil {
		o.Say(`This cluster will claim the floating address %s. For a rehearsal, first run: steppe ingress set -floating-address ""`, Clean(s.Floating.Address))
	}
	return len(s.Zones) > 0 || s.Floating != nil, nil
}
