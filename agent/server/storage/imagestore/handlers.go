package imagestore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/builds"
	"github.com/steppe-project/steppe/model/images"
)

// shortDigest is the minimum length of a digest prefix that selects an image.
const shortDigest = len("sha256:") + 12

type loadStream = rpc.Stream[msg.ImagesResponse, msg.ImageLoadPart]

func (s *Store) load(ctx context.Context, st *loadStream) error {
	first, err := st.Recv()
	if err != nil {
		return err
	}
	if first.Start == nil {
		return model.Errorf(model.CodeInvalid, "the request names no node")
	}
	n := s.cfg.State.Snapshot().Node(first.Start.NodeID)
	if !isReady(n) {
		return model.Errorf(model.CodeUnavailable, "this node cannot hold images for the cluster now")
	}
	s.loading.RLock()
	defer wake.Signal(s.wake)
	defer s.loading.RUnlock()
	imported, err := s.importOn(ctx, n, st)
	if err != nil {
		return err
	}
	out := &msg.ImagesResponse{}
	for _, i := range imported.Images {
		if err := s.record(ctx, n, i, &builds.Build{}); err != nil {
			return err
		}
		out.Images = append(out.Images, &i.Image)
	}
	return st.Send(out)
}

// importOn passes an archive on to a node.
func (s *Store) importOn(ctx context.Context, n *model.Node, from *loadStream) (*msg.ImagesImported, error) {
	to, err := msg.ClientImageImport.Open(ctx, s.cfg.ReadyNode(n.ID))
	if err != nil {
		return nil, err
	}
	defer to.Close()
	if err := from.Send(&msg.ImagesResponse{}); err != nil {
		return nil, err
	}
	part := &msg.ImageLoadPart{Start: &msg.ImageLoadStart{NodeID: n.ID}}
	for to.Send(part) == nil { // otherwise Recv returns the reason
		part, err = from.Recv()
		if errors.Is(err, io.EOF) {
			_ = to.CloseSend() // a broken stream shows in Recv
			break
		}
		if err != nil {
			return nil, err
		}
	}
	return to.Recv()
}

// RecordBuilt gives a build's name to the image that its node holds.
func (s *Store) RecordBuilt(ctx context.Context, n *model.Node, i msg.ImportedImage, b *builds.Build) error {
	s.loading.RLock()
	defer wake.Signal(s.wake)
	defer s.loading.RUnlock()
	held, err := s.askHeld(ctx, &msg.ImagesHeldRequest{NodeID: n.ID})
	if err != nil {
		return nodeUnavailable(n, err)
	}
	if held.Blobs[i.Image.Digest] < len(i.Blobs) {
		return model.Errorf(model.CodeConflict, "the same image was being deleted meanwhile: build it again")
	}
	s.surveys.Delete(n.ID) // the node may have surplus copies of the bases
	i.Names = []string{b.Name}
	return s.record(ctx, n, i, b)
}

// record registers an image on a node as a cluster image, and has a second node copy it. If the copy fails, the record stores
// the reason, and the leader keeps retrying.
func (s *Store) record(ctx context.Context, n *model.Node, i msg.ImportedImage, b *builds.Build) error {
	put := &fsm.PutImage{
		Digest: i.Image.Digest, Names: seq.Map(i.Names, images.Canonical), Blobs: i.Blobs, Ports: i.Image.Ports, Volumes: i.Image.Volumes,
		NodeID: n.ID, Arch: archOf(n), Namespace: b.Namespace, BuildID: b.ID,
	}
	if len(put.Names) == 0 {
		put.Names = []string{put.Digest}
	}
	return s.put(ctx, put)
}

func (s *Store) put(ctx context.Context, put *fsm.PutImage) error {
	if err := s.propose(ctx, put); err != nil {
		return err
	}
	s.copyNow(ctx, put.Key())
	return nil
}

// copyNow gives a new image its second copy. If that fails, the leader keeps trying.
func (s *Store) copyNow(ctx context.Context, key string) {
	if err := s.tend(ctx, key, containerNodes(s.cfg.State.Snapshot()), false); err != nil {
		s.cfg.Logger.Warn("a loaded image has no second copy yet", "image", cmp.Or(s.cfg.State.Snapshot().Image(key), &images.Image{}).String(), "error", err)
	}
}

func (s *Store) current(ctx context.Context) (*state.Snapshot, error) {
	_, err := s.cfg.Host.ReadIndex(ctx)
	return s.cfg.State.Snapshot(), err
}

func (s *Store) recorded(ctx context.Context, r *msg.ImageRecordedRequest) (*msg.BoolResponse, error) {
	if !s.loading.TryLock() {
		return &msg.BoolResponse{Value: true}, nil // the image's record may not be committed yet
	}
	defer s.loading.Unlock()
	snap, err := s.current(ctx)
	return &msg.BoolResponse{Value: snap.Image(r.Digest) != nil}, err
}

// reach returns which images a request is about: those that its namespace has built or pushed, and with a permission for nodes the loaded ones.
func reach(who *acl.Principal, namespace string, onNodes, inNamespace acl.Capability) (func(*images.Image) bool, error) {
	denied := rpc.Can(acl.Node, onNodes).Check(who, "")
	if denied != nil && !who.May(acl.Namespace, namespace, inNamespace) {
		return nil, denied
	}
	return func(img *images.Image) bool {
		if img.Namespace == "" {
			return !img.Removed && denied == nil
		}
		if img.OrphanedAt != 0 && !who.Management {
			return false
		}
		return !img.Removed && (img.Namespace == namespace || namespace == model.AllNamespaces) && who.May(acl.Namespace, img.Namespace, inNamespace)
	}, nil
}

func (s *Store) list(ctx context.Context, r *msg.ImageListRequest) (*msg.ImageListResponse, error) {
	visible, err := reach(rpc.PrincipalOf(ctx), r.RequestNamespace(), acl.Read, acl.ReadJob)
	if err != nil {
		return nil, err
	}
	if !r.AllowsStale() {
		if _, err := s.current(ctx); err != nil {
			return nil, err
		}
	}
	snap := s.cfg.State.Snapshot()
	out := &msg.ImageListResponse{QueryMeta: msg.QueryMeta{Index: max(snap.Index(), 1), KnownLeader: !r.AllowsStale()}}
	all := slices.Collect(seq.Filter(snap.Images(), visible))
	if len(all) == 0 {
		return out, nil
	}
	slices.SortFunc(all, func(a, b *images.Image) int { return strings.Compare(a.String(), b.String()) })
	who := rpc.PrincipalOf(ctx)
	// A loaded image belongs to no namespace. It counts as another team's while only their jobs use it.
	mayBeOfOthers := func(img *images.Image) bool { return img.Namespace == "" && !who.May(acl.Node, "", acl.Write) }
	var used map[string]map[model.NamespacedID]bool
	if !r.Brief || slices.ContainsFunc(all, mayBeOfOthers) {
		used = users(snap)
	}
	for _, img := range all {
		st := status(who, snap, img, used[img.Key()])
		if !mayBeOfOthers(img) || len(st.Jobs) > 0 || st.HiddenJobs == 0 {
			out.Images = append(out.Images, st)
		}
	}
	return out, nil
}

func status(who *acl.Principal, snap *state.Snapshot, img *images.Image, jobs map[model.NamespacedID]bool) *images.Status {
	out := &images.Status{
		Digest: img.Digest, Names: img.PresentNames(), Size: img.Size(), LoadedAt: img.LoadedAt, BackedUp: IsSaved(snap, img),
		Namespace: img.Namespace, Repositories: img.Repositories, Pushed: img.Pushed != nil, Problem: unavailable(snap, img, nil),
	}
	if out.Problem == "" && img.Problem != "" {
		out.Problem = fmt.Sprintf("image %s has too few copies: %s", img, img.Problem)
	}
	for _, n := range img.Names {
		if !slices.Contains(out.Names, n.Ref) && !slices.Contains(out.FormerNames, n.Ref) {
			out.FormerNames = append(out.FormerNames, n.Ref)
		}
	}
	for _, id := range img.Holders {
		if n := snap.Node(id); n != nil {
			out.Holders = append(out.Holders, images.Holder{ID: id, Name: n.Name, Status: n.Status})
		}
	}
	slices.SortFunc(out.Holders, func(a, b images.Holder) int { return strings.Compare(a.Name, b.Name) })
	for job := range jobs {
		if who.May(acl.Namespace, job.Namespace, acl.ReadJob) {
			out.Jobs = append(out.Jobs, job.Namespace+"/"+job.ID)
		} else {
			out.HiddenJobs++
		}
	}
	slices.Sort(out.Jobs)
	return out
}

// removals returns the changes to images that removing a name or digest causes. A name also matches untagged images that once had it.
func removals(snap *state.Snapshot, r *msg.ImageRemoveRequest, within func(*images.Image) bool) (out []*fsm.RemoveImage) {
	name := images.Canonical(r.Name)
	meant := images.Resolve(snap.Images(), name, images.NextJob(r.RequestNamespace()), "")
	for img := range seq.Filter(snap.Images(), within) {
		present := img.PresentNames()
		had := slices.ContainsFunc(img.Names, func(n images.Name) bool { return n.Ref == name })
		switch {
		case meant != nil && meant.Namespace != img.Namespace: // a built image hides a loaded one of the same name
		case img.Digest == name || len(r.Name) >= shortDigest && strings.HasPrefix(img.Digest, r.Name):
			out = append(out, &fsm.RemoveImage{Digest: img.Key(), Names: present})
		case slices.Contains(present, name):
			out = append(out, &fsm.RemoveImage{Digest: img.Key(), Names: sameTag(img, name)})
		case had && len(present) == 0:
			out = append(out, &fsm.RemoveImage{Digest: img.Key()})
		}
	}
	return out
}

// sameTag returns a name, and for a pushed image those that differ from it only in their host.
func sameTag(img *images.Image, name string) []string {
	_, path, _ := strings.Cut(name, "/")
	return seq.Select(img.PresentNames(), func(other string) bool {
		_, otherPath, _ := strings.Cut(other, "/")
		return other == name || img.Pushed != nil && otherPath == path
	})
}

// checkUnused refuses to remove an image name that a job currently uses, because the job's next version would not find the image.
func checkUnused(who *acl.Principal, snap *state.Snapshot, img *images.Image, names []string) error {
	for job := range snap.Jobs(state.Range{Namespace: img.Namespace}) {
		if job.Status == model.JobStatusDead && !job.Stop && !job.IsTemplate() { // it has run to its end
			continue
		}
		for _, name := range names {
			if !seq.Any(images.Refs(job), func(ref string) bool { return images.Matches(ref, name) }) {
				continue
			}
			user := "a job of another namespace"
			if who.May(acl.Namespace, job.Namespace, acl.ReadJob) {
				user = fmt.Sprintf("job %q in namespace %q", job.ID, job.Namespace)
			}
			return model.Errorf(model.CodeConflict, "image %s is used by %s: change or purge that job first, or remove the image with -force", name, user)
		}
	}
	return nil
}

func (s *Store) remove(ctx context.Context, r *msg.ImageRemoveRequest) (*msg.ImageRemoveResponse, error) {
	snap, err := s.current(ctx)
	if err != nil {
		return nil, err
	}
	who := rpc.PrincipalOf(ctx)
	within, err := reach(who, r.RequestNamespace(), acl.Write, acl.SubmitJob)
	if err != nil {
		return nil, err
	}
	list := removals(snap, r, within)
	if len(list) == 0 {
		return nil, model.Errorf(model.CodeNotFound, "the cluster holds no image %.300q: see steppe image list. steppe image prune removes "+
			"those that only nodes have", r.Name)
	}
	return s.removeAll(ctx, snap, list, r.Force)
}

// removeAll takes names from images, and erases those that are left with neither a name nor a user.
func (s *Store) removeAll(ctx context.Context, snap *state.Snapshot, list []*fsm.RemoveImage, force bool) (*msg.ImageRemoveResponse, error) {
	who := rpc.PrincipalOf(ctx)
	for _, c := range list {
		if err := checkUnused(who, snap, snap.Image(c.Digest), c.Names); err != nil && !force {
			return nil, err
		}
	}
	used := users(snap)
	out := &msg.ImageRemoveResponse{}
	for _, c := range list {
		nameless := len(c.Names) == len(snap.Image(c.Digest).PresentNames())
		c.Erase = nameless && (force || used[c.Digest] == nil)
		if err := s.propose(ctx, c); err != nil {
			return nil, err
		}
		now := s.cfg.State.Snapshot()
		out.Index = now.Index()
		if c.Erase {
			gone := snap.Image(c.Digest)
			out.Removal.Deleted = append(out.Removal.Deleted, gone.Digest)
			if err := s.eraseParts(ctx, gone, used); err != nil {
				return nil, err
			}
			shared := func(other *images.Image) bool { return other.Digest == gone.Digest && !other.Removed }
			if gone.ID == "" && !seq.Any(now.Images(), shared) { // otherwise another namespace may be about to start it
				s.evict(ctx, now, gone.Digest)
			}
			continue
		}
		out.Removal.Kept = append(out.Removal.Kept, status(who, now, cmp.Or(now.Image(c.Digest), snap.Image(c.Digest)), used[c.Digest]))
		if snap.Image(c.Digest).Namespace != "" {
			continue // nodes do not know the names of built images
		}
		for _, name := range c.Names {
			s.evict(ctx, now, name)
		}
	}
	return out, nil
}

// evict takes a name or digest out of the nodes' caches, where new jobs would still find it.
func (s *Store) evict(ctx context.Context, snap *state.Snapshot, name string) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	var g errgroup.Group
	g.SetLimit(nodesAtOnce)
	for _, n := range containerNodes(snap) {
		g.Go(func() error {
			_, err := msg.ClientImagePrune.Call(ctx, s.cfg.Node(n.ID), &msg.ImagePruneRequest{NodeID: n.ID, Names: []string{name}})
			if err == nil || model.CodeOf(err) == model.CodeNotFound {
				return nil
			}
			return nodeError(n, err)
		})
	}
	if err := g.Wait(); err != nil {
		s.cfg.Logger.Info("a removed image stays in a node's cache for now", "image", name, "reason", err)
	}
}
