package claims

import (
	"slices"

	"github.com/steppe-project/steppe/model"
)

// NeedsNoFence reports whether an instance of a stateful group may keep running when its node loses contact with the servers.
// The default stop_on_client_after only prevents it from running alongside a replacement on another node, and there can be no
// such replacement if its volume exists on only one node. The instance is still stopped if the cluster can fail the volume over
// automatically, as with auto_promote or CSI, or if the job sets its own timeout.
//
// The result is derived from the claims and not stored in the job, so that adding a standby or upgrading restarts no task.
func NeedsNoFence(a *model.Allocation, g *model.TaskGroup) bool {
	if g == nil || g.Stateful == nil || g.StopAfter() != model.DefaultStateful {
		return false
	}
	ties := func(c *model.VolumeClaim) bool { return c.ID != "" && !c.ReadOnly }
	movable := func(c *model.VolumeClaim) bool { return c.Standby && !c.ManualPromotion || c.IsCSI() }
	return slices.ContainsFunc(a.Volumes, ties) && !slices.ContainsFunc(a.Volumes, movable)
}
