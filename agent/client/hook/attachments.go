package hook

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/steppe-project/steppe/agent/client/attach"
)

// attached returns the task's network and volume attachments. It never returns nil.
func (b *Build) attached() *attach.Task { return cmp.Or(b.Attached, &attach.Task{}) }

// applyAttachments adds the allocation's network and volumes to the task's config. It fails if the driver does not
// support them, because the task would otherwise run in a different network than the job asks for.
func applyAttachments(_ context.Context, b *Build) error {
	g := b.attached()
	if g.Network != nil && !slices.Contains(b.Caps.NetModes, g.Network.Mode) {
		return fmt.Errorf("the driver %s cannot run a task in the network that the job asks for", b.Task.Driver)
	}
	b.Config.NetworkIsolation, b.Config.DNS = g.Network, g.DNS
	for _, m := range g.Mounts {
		if err := b.mount(*m); err != nil {
			return err
		}
	}
	for _, d := range g.Devices {
		if err := b.device(*d); err != nil {
			return err
		}
	}
	return nil
}
