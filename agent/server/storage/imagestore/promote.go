package imagestore

import (
	"cmp"
	"context"
	"io"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/images"
	"github.com/steppe-project/steppe/model/repos"
)

// maxCompanions limits the signatures and attestations that a promotion copies.
const maxCompanions = 32

// Promote gives a namespace its own copy of an image that another has built or pushed, and returns its name there, without a digest.
// The copy has no tag, so it stays only while a job's version uses it. The caller has checked the permissions for both namespaces.
func (s *Store) Promote(ctx context.Context, img *images.Image, name, namespace string, dryRun bool) (string, error) {
	g, err := s.registryOf(ctx, namespace)
	if err != nil {
		return "", err
	}
	host, repository, _ := strings.Cut(images.Repository(name), "/")
	name = host + "/" + repository
	if img.Namespace == namespace {
		return name, nil
	}
	if path, found := strings.CutPrefix(repository, img.Namespace+"/"); found && img.Pushed != nil {
		owner := namespace
		if f := repos.ForkOf(g.ns); f != nil { // it has its parent's rule on registries, which may name the parent
			owner = f.Parent
		}
		name, repository = cmp.Or(g.snap.IngressSettings().RegistryHost(), host)+"/"+owner+"/"+path, path
	}
	if _, err := allowedNames(g.snap, g.ns, []string{name + ":latest"}); err != nil {
		return "", err
	}
	if dryRun {
		return name, checkRoom(g.snap, g.ns, s.cfg.Region, &fsm.PutImage{Blobs: img.Blobs})
	}
	companions := g.companionsOf(img)
	for _, other := range companions[:min(len(companions), maxCompanions)] {
		if err := g.copyInto(ctx, other, repository, g.freeTags(other, img.Digest, name)); err != nil {
			return "", err
		}
	}
	return name, g.copyInto(ctx, withSignatures(g.snap, img), repository, nil)
}

// companionsOf returns an image's signatures and attestations, newest first.
func (g *registry) companionsOf(img *images.Image) []*images.Image {
	found := slices.Collect(seq.Filter(g.snap.Images(), func(other *images.Image) bool {
		tagged := slices.ContainsFunc(other.Names, func(n images.Name) bool { return n.Until == 0 && n.Accompanies(img.Digest) })
		return other.Pushed != nil && other.OwnedBy(img.Namespace) && (tagged || other.Pushed.Subject == img.Digest)
	}))
	slices.SortFunc(found, func(a, b *images.Image) int { return cmp.Compare(b.LoadedAt, a.LoadedAt) })
	return found
}

// freeTags returns the names that a companion of the image with a digest gets in a repository. Those that the namespace has given to
// signatures of its own stay with them.
func (g *registry) freeTags(companion *images.Image, digest, repository string) (names []string) {
	for _, n := range companion.Names {
		name := repository + n.Ref[strings.LastIndexByte(n.Ref, ':'):]
		if n.Until == 0 && n.Accompanies(digest) && images.Resolve(g.snap.Images(), name, images.NextJob(g.ns.Name), "") == nil {
			names = append(names, name)
		}
	}
	return names
}

func (g *registry) copyInto(ctx context.Context, img *images.Image, repository string, names []string) error {
	put := &fsm.PutImage{
		Digest: img.Digest, Names: names, Blobs: img.Blobs, Ports: img.Ports, Volumes: img.Volumes, Repositories: []string{repository}, Pushed: img.Pushed,
	}
	return g.admit(ctx, g.ns.Name, put, func(*registry) (blobSource, error) {
		return func(blob images.Blob, consume func(io.Reader) error) error {
			return g.ReadBlob(ctx, img, blob, consume)
		}, nil
	})
}
