package imagestore

import (
	"context"
	"io"
	"slices"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/images"
)

// in returns the namespace's images in a repository.
func (g *registry) in(repository string) []*images.Image {
	return slices.Collect(seq.Filter(g.snap.Images(), func(img *images.Image) bool { return img.OwnedBy(g.ns.Name) && img.InRepository(repository) }))
}

// namesOf returns the names that stand for a tag of a repository in an image.
func namesOf(img *images.Image, repository, tag string) (names []images.Name) {
	for name, has := range img.Tags(repository) {
		if has == tag {
			names = append(names, name)
		}
	}
	return names
}

// manifestOf returns the place of the manifest with a tag or digest. Of several builds with the tag, it takes the newest.
func (g *registry) manifestOf(repository, reference string) (found place, err error) {
	var since uint64
	for _, img := range g.in(repository) {
		if blob, has := img.Blob(reference); has && (found.img == nil || img.Digest == reference) {
			found = place{blob, img}
		}
		for _, name := range namesOf(img, repository, reference) {
			if name.Since > since {
				blob, _ := img.Blob(img.Digest)
				found, since = place{blob, img}, name.Since
			}
		}
	}
	if found.img == nil || found.blob.Size > images.MaxManifestBytes {
		return found, model.Errorf(model.CodeNotFound, "%s/%s has no manifest %.130q", g.ns.Name, repository, reference)
	}
	return found, nil
}

func (s *Store) findManifest(ctx context.Context, r *msg.RegistryQuery) (*msg.RegistryObject, error) {
	g, err := s.registryOf(ctx, r.RequestNamespace())
	if err != nil {
		return nil, err
	}
	p, err := g.manifestOf(r.Repository, r.Reference)
	if err != nil {
		return nil, err
	}
	body, err := g.readAll(ctx, p)
	if err != nil {
		return nil, model.Errorf(model.CodeUnavailable, "%v", err)
	}
	pushedAs := ""
	if p.img.Pushed != nil && p.img.Digest == p.blob.Digest {
		pushedAs = p.img.Pushed.MediaType
	}
	m, err := parseManifest(body, pushedAs)
	if err != nil {
		return nil, model.Errorf(model.CodeNotFound, "%s is a blob, and no manifest", p.blob.Digest)
	}
	return &msg.RegistryObject{Digest: p.blob.Digest, Size: p.blob.Size, MediaType: m.MediaType, Body: body}, nil
}

// blobOf returns the place of a blob. A namespace's repositories share their blobs, as they share their permissions.
func (s *Store) blobOf(ctx context.Context, r *msg.RegistryQuery) (*registry, place, error) {
	g, err := s.registryOf(ctx, r.RequestNamespace())
	if err != nil {
		return nil, place{}, err
	}
	places, err := g.locate(ctx, r.Reference)
	p, found := places[r.Reference]
	if err == nil && !found {
		err = model.Errorf(model.CodeNotFound, "namespace %q has no blob %.140s", g.ns.Name, r.Reference)
	}
	return g, p, err
}

func (s *Store) findBlob(ctx context.Context, r *msg.RegistryQuery) (*msg.RegistryObject, error) {
	_, p, err := s.blobOf(ctx, r)
	return &msg.RegistryObject{Digest: p.blob.Digest, Size: p.blob.Size}, err
}

func (s *Store) readBlob(ctx context.Context, st *rpc.Stream[msg.ImagePart, msg.RegistryQuery]) error {
	r, err := st.Recv()
	if err != nil {
		return err
	}
	g, p, err := s.blobOf(ctx, r)
	if err != nil {
		return err
	}
	return g.read(ctx, p, func(in io.Reader) error { return sendBlob(st.Send, in) })
}

func (s *Store) listRepository(ctx context.Context, r *msg.RegistryQuery) (*msg.RegistryListResponse, error) {
	g, err := s.registryOf(ctx, r.RequestNamespace())
	if err != nil {
		return nil, err
	}
	all, out := g.in(r.Repository), &msg.RegistryListResponse{}
	if len(all) == 0 && r.Reference == "" {
		return nil, model.Errorf(model.CodeNotFound, "namespace %q has no repository %q", g.ns.Name, r.Repository)
	}
	for _, img := range all {
		if r.Reference == "" {
			for _, tag := range img.Tags(r.Repository) {
				out.Tags = append(out.Tags, tag)
			}
		} else if img.Pushed != nil && img.Pushed.Subject == r.Reference {
			out.Referrers = append(out.Referrers, img.Pushed.Referrer)
		}
	}
	slices.Sort(out.Tags)
	out.Tags = slices.Compact(out.Tags)
	return out, nil
}

// deleteManifest removes a tag, or a manifest with all its tags. Like steppe image delete, it takes nothing from a job.
func (s *Store) deleteManifest(ctx context.Context, r *msg.RegistryDeleteRequest) (*msg.WriteMeta, error) {
	g, err := s.registryOf(ctx, r.RequestNamespace())
	if err != nil {
		return nil, err
	}
	p, err := g.manifestOf(r.Name, r.Reference)
	if err != nil {
		return nil, err
	}
	refs := func(names []images.Name) []string {
		return slices.Compact(slices.Sorted(slices.Values(seq.Map(names, func(n images.Name) string { return n.Ref }))))
	}
	if !images.IsDigest(r.Reference) {
		return g.untag(ctx, p.img, refs(namesOf(p.img, r.Name, r.Reference)))
	}
	switch others := seq.Select(p.img.Repositories, func(name string) bool { return name != r.Name }); {
	case p.img.Digest != r.Reference:
		return nil, model.Errorf(model.CodeConflict, "the manifest is a part of %s: delete that", p.img)
	case len(others) > 0:
		return nil, model.Errorf(model.CodeConflict, "the manifest is also in %s/%s: delete its tag here, or all of it with steppe image delete",
			g.ns.Name, others[0])
	case users(g.snap)[p.img.Key()] != nil:
		return nil, model.Errorf(model.CodeConflict, "a version of a job uses %s: see steppe image list -loaded", p.img)
	}
	out, err := s.removeAll(ctx, g.snap, []*fsm.RemoveImage{{Digest: p.img.Key(), Names: p.img.PresentNames()}}, false)
	if err != nil {
		return nil, err
	}
	return &out.WriteMeta, nil
}

// untag takes names from an image, and leaves the rest to the collector: the client may still ask for it by its digest.
func (g *registry) untag(ctx context.Context, img *images.Image, names []string) (*msg.WriteMeta, error) {
	if err := checkUnused(rpc.PrincipalOf(ctx), g.snap, img, names); err != nil {
		return nil, err
	}
	if err := g.propose(ctx, &fsm.RemoveImage{Digest: img.Key(), Names: names}); err != nil {
		return nil, err
	}
	return &msg.WriteMeta{Index: g.cfg.State.Snapshot().Index()}, nil
}
