package main

import (
	"context"
	"errors"
	"testing"

	"github.com/steppe-project/steppe/plugins"
	"github.com/steppe-project/steppe/plugins/suite"
)

// guarded shows a VolumeAttacher: a node can mount a volume only with the ticket that it was given.
type guarded struct {
	shared
	tickets map[string]string // by volume; a real plugin keeps them in its storage system
}

func (g *guarded) AttachVolume(_ context.Context, v *plugins.SharedVolume, nodeID string) (map[string]string, error) {
	g.tickets[v.ID] = nodeID
	return map[string]string{"ticket": nodeID}, nil
}

func (g *guarded) DetachVolume(_ context.Context, v *plugins.SharedVolume, nodeID string) error {
	if g.tickets[v.ID] == nodeID {
		delete(g.tickets, v.ID)
	}
	return nil
}

func (g *guarded) MountVolume(ctx context.Context, v *plugins.SharedVolume, target string) error {
	if ticket := g.tickets[v.ID]; ticket == "" || ticket != v.Attachment["ticket"] {
		return errors.New("the volume is not attached to this node")
	}
	return g.shared.MountVolume(ctx, v, target)
}

func TestConformanceOfAnAttacher(t *testing.T) {
	suite.Storage(t, &guarded{shared: shared{root: t.TempDir()}, tickets: map[string]string{}})
}
