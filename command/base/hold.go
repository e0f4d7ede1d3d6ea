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
	text := model.RestoreHoldText
	if s, err := o.Client.Backups().Status(ctx); err == nil {
		text = s.Config.HoldText()
	}
	o.Say("Note: %s", text)
}
