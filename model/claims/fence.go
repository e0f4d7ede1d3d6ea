package claims

import (
	"slices"

	"github.com/steppe-project/steppe/model"
)

// NeedsNoFence reports whether an instance of a stateful group runs on when its node loses the servers. The default
// stop_on_client_after only protects a replacement on another node, and a volume that exists nowhere else rules that
// out. The fence applies if the cluster hands a volume over by itself, as with auto_promote or CSI, and if the job sets
// a time of its own.
//
// This follows from the claims and is no part of the job, so that a new standby or an upgrade restarts nothing.
func NeedsNoFence(a *model.Allocation, g *model.TaskGroup) bool {
	if g == nil || g.Stateful == nil || g.StopAfter() != model.DefaultStateful {
		return false
	}
	ties := func(c *model.VolumeClaim) bool { return c.ID != "" && !c.ReadOnly }
	movable := func(c *model.VolumeClaim) bool { return c.Standby && !c.ManualPromotion || c.IsCSI() }
	return slices.ContainsFunc(a.Volumes, ties) && !slices.ContainsFunc(a.Volumes, movable)
}
