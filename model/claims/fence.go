package claims

import (
	"slices"

	"github.com/steppe-project/steppe/model"
)

// NeedsNoFence reports whether an instance of a stateful group runs on when its node loses the servers. The default
// stop_on_client_after only protects a replacement on another node, and a volume that exists nowhere else rules that
// out. A standby or a CSI volume can be handed over, so the fence applies with those, as does a time of the job's own.
//
// This follows from the claims and is no part of the job, so that a new standby or an upgrade restarts nothing.
func NeedsNoFence(a *model.Allocation, g *model.TaskGroup) bool {
	if g == nil || g.Stateful == nil || g.StopAfter() != model.DefaultStateful {
		return false
	}
	ties := func(c *model.VolumeClaim) bool { return c.ID != "" && !c.ReadOnly }
	movable := func(c *model.VolumeClaim) bool { return c.Standby || c.IsCSI() }
	return slices.ContainsFunc(a.Volumes, ties) && !slices.ContainsFunc(a.Volumes, movable)
}
