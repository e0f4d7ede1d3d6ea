package imagestore

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/security/identity"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/images"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
)

// admitLayerRequest reads the first message of a stream. It refuses a node that has no job which may use the layer.
func admitLayerRequest[S any](s *Store, st *rpc.Stream[S, msg.LayerRequest]) (*msg.LayerRequest, error) {
	r, err := st.Recv()
	if err != nil {
		return nil, err
	}
	snap := s.cfg.State.Snapshot()
	if err := identity.CheckNode(snap, r.NodeProof); err != nil {
		return nil, err
	}
	owned := r.Origin.Owner == "" || r.Origin.Owner == r.Namespace
	named := slices.ContainsFunc(imagesOn(snap, r), func(written string) bool { return mayName(written, r.Origin.Repository) })
	if !owned || !named || !images.IsDigest(r.Blob) {
		return nil, model.Errorf(model.CodeDenied, "Permission denied: no job of this node may use that layer of %.300q", r.Origin.Repository)
	}
	return r, nil
}

// imagesOn returns the images of the request's job, as they are written, if the node runs the job or pulls for its update or move.
func imagesOn(snap *state.Snapshot, r *msg.LayerRequest) (list []string) {
	add := func(job *model.Job, g *model.TaskGroup) {
		for _, t := range g.Tasks {
			list = append(list, images.Written(job, g, t))
		}
	}
	for a := range snap.AllocsByNode(r.NodeID) {
		if a.Namespace != r.Namespace || a.JobID != r.JobID || a.ClientTerminal() || a.Job == nil || a.Job.Group(a.TaskGroup) == nil {
			continue
		}
		add(a.Job, a.Job.Group(a.TaskGroup))
	}
	for a := range snap.AllocsByJob(r.Namespace, r.JobID) {
		if pull := a.AwaitedPull(); pull != nil && pull.NodeID == r.NodeID {
			add(a.Job, a.Job.Group(a.TaskGroup))
		}
	}
	job := snap.Job(r.Namespace, r.JobID)
	for d := range snap.DeploymentsByJob(r.Namespace, r.JobID) {
		for name, group := range d.TaskGroups {
			if d.Active() && d.IsOf(job) && job.Group(name) != nil && slices.Contains(group.PullOn, r.NodeID) {
				add(job, job.Group(name))
			}
		}
	}
	return list
}

// mayName reports whether an image, as a job has written it, can be in a repository. Only the node knows the value of a ${...}, so the
// text before it must fit.
func mayName(written, repository string) bool {
	fixed, _, open := strings.Cut(written, "${")
	if !open || strings.ContainsAny(fixed[strings.LastIndexByte(fixed, '/')+1:], ":@") {
		return fixed != "" && images.Repository(fixed) == repository
	}
	return slices.ContainsFunc([]string{"", "docker.io/", "docker.io/library/"}, func(implied string) bool {
		return strings.HasPrefix(repository, implied+fixed)
	})
}

// hasPeer reports whether any other node could take a layer.
func hasPeer(snap *state.Snapshot, nodeID string) bool {
	for n := range snap.Nodes(state.Range{}) {
		if d := n.Drivers[footprint.Container]; n.ID != nodeID && isReady(n) && d != nil && d.Healthy {
			return true
		}
	}
	return false
}

// layerTurn tells a node where to get a layer, and follows its download.
func (s *Store) layerTurn(ctx context.Context, st *rpc.Stream[msg.LayerSource, msg.LayerRequest]) error {
	r, err := admitLayerRequest(s, st)
	if err != nil {
		return err
	}
	key := layerKey{r.Origin, r.Blob}
	var source msg.LayerSource
	if hasPeer(s.cfg.State.Snapshot(), r.NodeID) {
		ready := func(id string) bool { return isReady(s.cfg.State.Snapshot().Node(id)) }
		source = s.layers.await(ctx, key, r.NodeID, ready, func() {
			_ = st.Send(&msg.LayerSource{Wait: true}) // if the node is gone, ctx ends the wait
		})
	}
	release := sync.OnceFunc(func() { s.layers.release(key, source) })
	defer release()
	if err := st.Send(&source); err != nil || source == (msg.LayerSource{}) {
		return err
	}
	const patience = msg.LayerSilence + 2*time.Second // nodes report once a second
	silence := time.AfterFunc(patience, release)
	defer silence.Stop()
	for {
		report, err := st.Recv()
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		case report.Got:
			s.layers.add(key, r.NodeID)
			return nil
		case report.PeerFailed:
			s.layers.forget(source.Peer)
			return nil
		}
		silence.Reset(patience)
	}
}

// layerRead passes a layer from one node to another, which checks it.
func (s *Store) layerRead(ctx context.Context, st *rpc.Stream[msg.ImagePart, msg.LayerRequest]) error {
	r, err := admitLayerRequest(s, st)
	if err != nil {
		return err
	}
	if !isReady(s.cfg.State.Snapshot().Node(r.Peer)) {
		return model.Errorf(model.CodeUnavailable, "node %.40q is not ready", r.Peer)
	}
	from, err := msg.ClientImageBlob.Open(ctx, s.cfg.Node(r.Peer))
	if err != nil {
		return err
	}
	defer from.Close()
	_ = from.Send(&msg.ImageBlobRequest{NodeID: r.Peer, Blob: r.Blob, Shared: &r.Origin}) // if this fails, Recv returns the reason
	for {
		part, err := from.Recv()
		if err == nil {
			err = st.Send(part)
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
	}
}
