package imagestore

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/images"
)

// adoption adds to the cluster's image store the images that were loaded onto single nodes up to
// version 0.2.0. It adopts only local image names that jobs use, so that a node cannot substitute its own image for one from
// a registry.
type adoption struct {
	*Store
	asked map[string]bool // the nodes that this leader has asked
}

// AdoptionTask returns the leader's task that does this migration.
func (s *Store) AdoptionTask() loop.Task {
	a := &adoption{Store: s, asked: map[string]bool{}}
	return loop.Task{
		Run: paced(a.adopt), Tables: []state.Table{state.TableNodes, state.TableConfig},
		Interval: time.Minute, Failure: "cannot take over an image that was loaded before the upgrade",
	}
}

func (a *adoption) adopt(ctx context.Context) (failure error) {
	snap := a.cfg.State.Snapshot()
	wanted := sync.OnceValue(func() map[string]string { return localNames(snap) })
	for _, n := range containerNodes(snap) {
		if a.asked[n.ID] {
			continue
		}
		a.asked[n.ID] = true
		for _, name := range seq.SortedKeys(wanted()) {
			if err := a.take(ctx, n, name, wanted()[name]); err != nil {
				delete(a.asked, n.ID)
				failure = cmp.Or(failure, nodeError(n, err))
			}
		}
	}
	return failure
}

// localNames returns the names of the local images in all stored job versions. Each comes with the digest that a running
// instance uses, if there is one.
func localNames(snap *state.Snapshot) map[string]string {
	names := map[string]string{}
	for job := range snap.Jobs(state.Range{}) {
		for version := range snap.JobVersions(job.Namespace, job.ID) {
			for ref := range seq.Filter(images.Refs(version), isLocal) {
				names[ref] = cmp.Or(names[ref], runningDigest(snap, job, ref))
			}
		}
	}
	return names
}

func runningDigest(snap *state.Snapshot, job *model.Job, ref string) string {
	for a := range snap.AllocsByJob(job.Namespace, job.ID) {
		g := a.Job.Group(a.TaskGroup)
		if g == nil || a.Terminal() {
			continue
		}
		for _, t := range g.Tasks {
			if ran := a.TaskStates[t.Name]; ran != nil && images.Ref(a.Job, g, t) == ref {
				return ran.Image
			}
		}
	}
	return ""
}

// settled reports whether an image name needs no adoption: a user has loaded it into the cluster, or it was already adopted for
// the node's architecture.
func (a *adoption) settled(name string, n *model.Node) bool {
	return seq.Any(a.cfg.State.Snapshot().Images(), func(img *images.Image) bool {
		adopted := slices.ContainsFunc(img.Names, func(have images.Name) bool { return strings.HasPrefix(have.Ref, name+"@") })
		return img.Namespace == "" && slices.ContainsFunc(img.Names, func(have images.Name) bool {
			return have.Ref == name && (!adopted || have.Arch == archOf(n))
		})
	})
}

// take has a node repack its local image of the given name, and adds the result to the cluster's images. The old image's
// NAME@DIGEST is recorded as a former name of the new one.
func (a *adoption) take(ctx context.Context, n *model.Node, name, digest string) error {
	if a.settled(name, n) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, copyTimeout)
	defer cancel()
	out, err := msg.ClientImagesHeld.Call(ctx, a.cfg.ReadyNode(n.ID), &msg.ImagesHeldRequest{NodeID: n.ID, Repack: name, IfDigest: digest})
	if err != nil || out.Repacked == nil {
		return err
	}
	a.loading.Lock() // an image that a user loads under this name takes precedence
	defer a.loading.Unlock()
	if a.settled(name, n) || !images.IsDigest(out.FormerDigest) {
		return nil
	}
	i, former := out.Repacked, name+"@"+out.FormerDigest
	put := &fsm.PutImage{
		Digest: i.Image.Digest, Names: []string{name, former}, Blobs: i.Blobs, Ports: i.Image.Ports, Volumes: i.Image.Volumes,
		NodeID: n.ID, Arch: archOf(n),
	}
	// The node unpacks the image first, so that it can restart the job without a server.
	img := &images.Image{Digest: put.Digest, Blobs: put.Blobs, Holders: []string{n.ID}}
	if err := a.hold(ctx, img, n); err != nil {
		return err
	}
	if err := a.propose(ctx, put); err != nil {
		return err
	}
	return a.propose(ctx, &fsm.RemoveImage{Digest: put.Digest, Names: []string{former}})
}

// successorOf returns the digest of the repacked version of a task's image, or the original digest if it was not repacked.
func successorOf(snap *state.Snapshot, ref, digest string, n *model.Node) string {
	if !isLocal(ref) || n == nil {
		return digest
	}
	for img := range snap.Images() {
		if slices.ContainsFunc(img.Names, func(have images.Name) bool { return have.Ref == ref+"@"+digest && have.Arch == archOf(n) }) {
			return img.Digest
		}
	}
	return digest
}
