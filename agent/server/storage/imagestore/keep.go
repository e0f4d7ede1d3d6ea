package imagestore

import (
	"cmp"
	"context"
	"errors"
	"hash/crc32"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/images"
	"github.com/steppe-project/steppe/model/trash"
)

const (
	// surveyEvery is how often the nodes that store images are asked whether they still have them.
	surveyEvery = 10 * time.Minute
	// maxRefusals is how many nodes may fail to store an image before the leader gives up until its next round.
	maxRefusals = 3
	// A copy is given up after copyTimeout plus the time that it takes at slowestRate, in bytes per second.
	copyTimeout = 10 * time.Minute
	slowestRate = 256 << 10
	// pushGrace is how long a push may take, and how long after it a pipeline may use the digest although the tag has moved on.
	pushGrace = time.Hour
	// untaggedGrace is how long a manifest that was pushed by its digest waits for an index, a subject or a job.
	untaggedGrace = 24 * time.Hour
)

// survey is a node's last report of the images that it stores. readySince is the node's StatusUpdatedAt at that time.
type survey struct {
	at         time.Time
	readySince int64
}

// keep checks all images once, and adds or removes copies on nodes as needed.
func (s *Store) keep(ctx context.Context) error {
	if !seq.Any(s.cfg.State.Snapshot().Images(), func(*images.Image) bool { return true }) {
		return nil
	}
	failure := s.collect(ctx)
	nodes, silence := s.reachable(ctx)
	for img := range s.cfg.State.Snapshot().Images() {
		err := s.tend(ctx, img.Key(), nodes, true)
		failure = cmp.Or(failure, err)
	}
	return cmp.Or(failure, silence)
}

// collect deletes the images that have no name, and that no job can run any more.
func (s *Store) collect(ctx context.Context) error {
	snap := s.cfg.State.Snapshot()
	used := sync.OnceValue(func() map[string]map[model.NamespacedID]bool { return users(snap) })
	for img := range snap.Images() {
		if img.Removed || len(img.PresentNames()) > 0 || s.awaited(snap, img) || used()[img.Key()] != nil || snap.SchedulerConfig().RestoreHold {
			continue
		}
		if err := s.propose(ctx, &fsm.RemoveImage{Digest: img.Key(), Erase: true, IfIndex: img.ModifyIndex}); err != nil {
			return err
		}
		s.cfg.Logger.Info("removing a loaded image that has lost its name, and that no version of a job needs", "image", img.String())
		if err := s.eraseParts(ctx, img, used()); err != nil {
			return err
		}
	}
	return nil
}

// eraseParts removes the manifests that were pushed only to be listed in an index that is gone, so that its room is free at once.
func (s *Store) eraseParts(ctx context.Context, index *images.Image, used map[string]map[model.NamespacedID]bool) error {
	for img := range s.cfg.State.Snapshot().Images() {
		if img.Pushed == nil || !img.OwnedBy(index.Namespace) || len(img.Names) > 0 || img.LoadedAt > index.LoadedAt || used[img.Key()] != nil {
			continue
		}
		if _, isPart := index.Blob(img.Digest); isPart {
			err := s.propose(ctx, &fsm.RemoveImage{Digest: img.Key(), Erase: true, IfIndex: img.ModifyIndex})
			if err != nil && model.CodeOf(err) != model.CodeConflict { // one that has just changed is collected later
				return err
			}
		}
	}
	return nil
}

// awaited reports whether a pushed or promoted image that has no name may still be needed: by a client that has its digest or counts
// on its blobs, as a signature or attestation of another, or for the undo of its namespace's deletion.
func (s *Store) awaited(snap *state.Snapshot, img *images.Image) bool {
	if img.OrphanedAt != 0 { // unlike a build, a pushed image may be the only copy that anybody has
		return img.Pushed != nil && snap.Trashed(trash.Ref{Kind: trash.Namespace, Name: img.Namespace, Index: img.OrphanedAt}) != nil
	}
	if at, found := s.promised.Load(img.Key()); found && time.Since(at.(time.Time)) < pushGrace {
		return true
	}
	s.promised.Delete(img.Key())
	grace := untaggedGrace
	if len(img.Names) > 0 {
		grace = pushGrace
	}
	if img.ID != "" && time.Since(time.Unix(0, img.LoadedAt)) < grace {
		return true
	}
	return img.Pushed != nil && img.Pushed.Subject != "" && holderOf(snap, img.Namespace, img.Pushed.Subject) != nil
}

// reachable returns the nodes that can store images and have reported their inventory. The error comes from a node that has not reported.
func (s *Store) reachable(ctx context.Context) ([]*model.Node, error) {
	snap := s.cfg.State.Snapshot()
	holders := map[string]bool{}
	for img := range snap.Images() {
		for _, id := range img.Holders {
			holders[id] = true
		}
	}
	nodes := containerNodes(snap)
	var g errgroup.Group
	g.SetLimit(nodesAtOnce)
	for i, n := range nodes {
		value, _ := s.surveys.Load(n.ID)
		last, known := value.(survey)
		if known && last.readySince == n.StatusUpdatedAt && (!holders[n.ID] || time.Since(last.at) < surveyEvery) {
			continue
		}
		g.Go(func() error {
			if err := s.survey(ctx, n); err != nil {
				nodes[i] = nil
				return nodeError(n, err)
			}
			return nil
		})
	}
	err := g.Wait()
	return seq.Select(nodes, isReady), err
}

// survey corrects the records of which images a node stores, by what is on its disk. The node may have lost images, or have
// rejoined with them under a new node ID.
func (s *Store) survey(ctx context.Context, n *model.Node) error {
	before := s.cfg.State.Snapshot() // read first: a later state may list images loaded after the node's answer
	held, err := s.askHeld(ctx, &msg.ImagesHeldRequest{NodeID: n.ID})
	if err != nil {
		return err
	}
	for img := range before.Images() {
		whole, listed := held.Blobs[img.Key()] >= len(img.Blobs), slices.Contains(img.Holders, n.ID)
		switch {
		case whole && !listed:
			err = s.propose(ctx, &fsm.TrackImage{Digest: img.Key(), AddHolder: n.ID})
		case !whole && listed && !img.Removed:
			err = s.mend(ctx, img, n)
		}
		if err != nil {
			return err
		}
	}
	s.surveys.Store(n.ID, survey{at: time.Now(), readySince: n.StatusUpdatedAt})
	return nil
}

// mend repairs a node's incomplete copy of an image, or else removes the node from the image's holders.
func (s *Store) mend(ctx context.Context, img *images.Image, n *model.Node) error {
	s.cfg.Logger.Warn("a node lacks a part of a loaded image that it should hold", "node", n.Name, "image", img.String())
	if s.hold(ctx, img, n) == nil {
		return nil
	}
	return s.propose(ctx, &fsm.TrackImage{Digest: img.Key(), DropHolder: n.ID})
}

// ranked orders nodes by how well they are suited to store an image. It prefers nodes that are not about to leave, then nodes
// that have the image, then nodes in a pool that has it. A hash breaks ties, to spread images over the nodes.
func ranked(snap *state.Snapshot, img *images.Image, nodes []*model.Node) []*model.Node {
	pools := map[string]bool{}
	for _, id := range img.Holders {
		if n := snap.Node(id); n != nil {
			pools[n.NodePool] = true
		}
	}
	spread := img.Digest
	if img.ID != "" { // versions of an image share most layers, which a node stores once
		spread = img.Namespace
	}
	ranks := make(map[*model.Node]uint64, len(nodes))
	for _, n := range nodes {
		var rank uint64
		for _, flaw := range []bool{!n.Ready(), !slices.Contains(img.Holders, n.ID), n.DiskProblem() != "", !pools[n.NodePool]} {
			rank <<= 1
			if flaw {
				rank++
			}
		}
		ranks[n] = rank<<32 | uint64(crc32.ChecksumIEEE([]byte(n.ID+spread)))
	}
	return slices.SortedFunc(slices.Values(nodes), func(a, b *model.Node) int { return cmp.Compare(ranks[a], ranks[b]) })
}

// tend copies an image to the best-ranked nodes. With trim, the other holders then delete their copies.
func (s *Store) tend(ctx context.Context, key string, nodes []*model.Node, trim bool) error {
	unlock, err := s.copying.Lock(ctx, key)
	if err != nil {
		return err
	}
	defer unlock()
	snap := s.cfg.State.Snapshot()
	img := snap.Image(key)
	if img == nil {
		return nil
	}
	var chosen []*model.Node
	var failure error
	if !img.Removed {
		chosen, failure = s.replicate(ctx, snap, img, nodes)
	}
	problem := ""
	if failure != nil {
		problem = alert.Line(failure.Error(), alert.MaxText)
	}
	// Only the first failure is recorded, because each write to the state triggers another check of all images.
	if (problem == "") != (img.Problem == "") && ctx.Err() == nil {
		untracked := s.propose(ctx, &fsm.TrackImage{Digest: key, Problem: &problem})
		failure = cmp.Or(failure, untracked)
	}
	if trim {
		untrimmed := s.trim(ctx, img, chosen)
		failure = cmp.Or(failure, untrimmed)
	}
	return failure
}

// replicate returns the nodes that hold the image and should go on doing so.
func (s *Store) replicate(ctx context.Context, snap *state.Snapshot, img *images.Image, nodes []*model.Node) (chosen []*model.Node, failure error) {
	settled := seq.Select(nodes, func(n *model.Node) bool { return n.Ready() && slices.Contains(img.Holders, n.ID) })
	if len(settled) >= images.Copies {
		nodes = settled
	}
	refusals := 0
	for _, n := range ranked(snap, img, nodes) {
		var err error
		if !slices.Contains(img.Holders, n.ID) {
			err = s.hold(ctx, img, n)
		}
		switch {
		case errors.As(err, new(noSource)):
			return chosen, err
		case err != nil:
			failure = cmp.Or(failure, nodeError(n, err))
			refusals++
		default:
			chosen = append(chosen, n)
		}
		if len(chosen) == images.Copies {
			return chosen, nil
		}
		if refusals == maxRefusals {
			break
		}
	}
	return chosen, failure
}

func copyTime(img *images.Image) time.Duration {
	return copyTimeout + time.Duration(img.Size()/slowestRate)*time.Second
}

// hold has a node verify the blobs of an image that it already has and receive the missing ones, and then records that the node
// stores the image.
func (s *Store) hold(ctx context.Context, img *images.Image, n *model.Node) error {
	ctx, cancel := context.WithTimeout(ctx, copyTime(img))
	defer cancel()
	offer := s.offerOf(img, n)
	offer.Hold, offer.Packed = true, img.ID != ""
	if err := s.send(ctx, s.cfg.Node(n.ID), offer, img, func(int64) {}); err != nil || slices.Contains(img.Holders, n.ID) {
		return err
	}
	return s.propose(ctx, &fsm.TrackImage{Digest: img.Key(), AddHolder: n.ID})
}

// trim removes the nodes that have left the cluster from an image's list of holders, and has nodes with a surplus copy delete
// their blobs. A node that is down stays on the list.
func (s *Store) trim(ctx context.Context, img *images.Image, chosen []*model.Node) error {
	var surplus []string
	for _, id := range img.Holders {
		switch n := s.cfg.State.Snapshot().Node(id); {
		case n == nil:
			if err := s.propose(ctx, &fsm.TrackImage{Digest: img.Key(), DropHolder: id}); err != nil {
				return err
			}
		case isReady(n) && !slices.ContainsFunc(chosen, func(c *model.Node) bool { return c.ID == id }):
			if _, answers := s.surveys.Load(id); answers {
				surplus = append(surplus, id)
			}
		}
	}
	if len(surplus) == 0 || !img.Removed && len(chosen) < images.Copies || !s.loading.TryLock() {
		return nil // if an image is being loaded, this runs again once the load ends
	}
	defer s.loading.Unlock()
	now := s.cfg.State.Snapshot().Image(img.Key())
	if now == nil || now.Removed != img.Removed {
		return nil
	}
	for _, n := range chosen {
		if err := s.hold(ctx, now, n); err != nil {
			return nodeError(n, err)
		}
	}
	for _, id := range surplus {
		if err := s.drop(ctx, img.Key(), id); err != nil {
			s.surveys.Delete(id)
			return err
		}
	}
	// Nodes cache an image once. What was pushed may also have come from a registry, and a build may have been promoted.
	promoted := func(other *images.Image) bool { return other.Digest == now.Digest && !other.Removed }
	if now.Removed && now.Namespace != "" && now.Pushed == nil && !seq.Any(s.cfg.State.Snapshot().Images(), promoted) {
		s.purge(ctx, now)
	}
	return nil
}

// purge has all nodes remove a built image from their caches, where nothing would use it again. On a node that misses this, it
// expires like any unused image.
func (s *Store) purge(ctx context.Context, img *images.Image) {
	var g errgroup.Group
	g.SetLimit(nodesAtOnce)
	for _, n := range containerNodes(s.cfg.State.Snapshot()) {
		g.Go(func() error {
			_, err := s.askHeld(ctx, &msg.ImagesHeldRequest{NodeID: n.ID, Purge: img.Digest})
			return err
		})
	}
	if err := g.Wait(); err != nil {
		s.cfg.Logger.Debug("a removed image stays in a node's cache", "digest", img.Digest, "error", err)
	}
}

func (s *Store) drop(ctx context.Context, key, nodeID string) error {
	if _, err := s.cfg.Host.ReadIndex(ctx); err != nil { // confirm leadership: a new leader may have chosen other nodes for the image
		return err
	}
	if _, err := s.askHeld(ctx, &msg.ImagesHeldRequest{NodeID: nodeID, Drop: key}); err != nil {
		return err
	}
	return s.propose(ctx, &fsm.TrackImage{Digest: key, DropHolder: nodeID})
}
