package apply

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/api/convert/compose"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/standing"
	"github.com/steppe-project/steppe/model/verdict"
)

// upgrade is the update of a converted job, whose instances may have data.
type upgrade struct {
	set  *Set
	step *Step
	have *model.Job

	// nodes are the nodes of the running instances or, if none runs, the node of the last one.
	nodes []string
}

// protect keeps a job that version 0.1 generated on its nodes.
func (u *upgrade) protect(ctx context.Context, next *model.Job) error {
	if verdict.IsCompose(u.have) {
		return nil
	}
	if err := u.findNodes(ctx); err != nil {
		return err
	}
	u.placeMarkers(next)
	return nil
}

func (u *upgrade) findNodes(ctx context.Context) error {
	allocs, _, err := u.step.Client.Jobs().Allocations(ctx, u.have.ID, false, &api.Query{Namespace: u.have.Namespace})
	if len(allocs) == 0 {
		return err
	}
	last := slices.MaxFunc(allocs, func(a, b *model.AllocListStub) int { return cmp.Compare(a.CreateIndex, b.CreateIndex) })
	for _, a := range allocs {
		if standing.Live(a) {
			u.nodes = append(u.nodes, a.NodeID)
		}
	}
	if len(u.nodes) == 0 {
		u.nodes = []string{last.NodeID}
	}
	slices.Sort(u.nodes)
	u.nodes = slices.Compact(u.nodes)
	return nil
}

func markers(job *model.Job) []*model.VolumeRequest {
	return slices.DeleteFunc(job.TaskGroups[0].VolumeRequests(), func(v *model.VolumeRequest) bool { return !compose.IsMarker(v) || v.PerAlloc })
}

// placeMarkers creates the empty volumes that pin a job to a node, on the nodes where the job has been writing data. If they
// were created on first use, they could end up on any node.
func (u *upgrade) placeMarkers(job *model.Job) {
	if len(markers(job)) == 0 {
		return
	}
	u.step.first = func(ctx context.Context) error {
		volumes := u.step.Client.Volumes()
		all, _, err := volumes.List(ctx, &api.Query{Namespace: job.Namespace})
		if err != nil {
			return err
		}
		for _, marker := range markers(job) {
			for _, node := range u.nodes {
				if slices.ContainsFunc(all, func(v *model.HostVolume) bool { return v.Name == marker.Source && v.NodeID == node }) {
					continue
				}
				if _, err := volumes.Create(ctx, &model.HostVolume{Namespace: job.Namespace, Name: marker.Source, NodeID: node}); err != nil {
					return fmt.Errorf("marking the node that has its data: %w", err)
				}
			}
		}
		return nil
	}
}
