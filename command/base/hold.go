package base

import (
	"context"
	"time"

	"github.com/steppe-project/steppe/model"
)

// holdPatience is the timeout of SayHold's request. It is short, because the notice is optional.
const holdPatience = 2 * time.Second

// SayHold tells the user when scheduling is on hold after a restore.
func (o *IO) SayHold(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, holdPatience)
	defer cancel()
	if c, _, err := o.Client.Cluster().SchedulerConfig(ctx); err != nil || c == nil || !c.RestoreHold {
		return
	}
	text := model.RestoreHoldText
	if s, err := o.Client.Backups().Status(ctx); err == nil {
		text = s.Config.HoldText()
	}
	o.Say("Note: %s", text)
}
