package fsm

import (
	"cmp"
	"slices"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/images"
)

// maxFormerNames bounds the history of names in one image's record.
const maxFormerNames = 256

// PutImage records that a node holds a loaded image, and points the given names at that image. No value.
type PutImage struct {
	Digest         string
	Names          []string
	Blobs          []images.Blob
	Ports, Volumes []string `msg:",omitempty"`
	NodeID, Arch   string
	// Namespace and BuildID are set for a built image. The command fails with conflict if that build has ended.
	Namespace, BuildID string `msg:",omitempty"`
	// Copied is set for an image from another region, which no build of this one has made.
	Copied bool `msg:",omitempty"`
	// Repositories are set for an image that is pushed or promoted to the namespace. It gets a record of its own, and needs no name.
	Repositories []string       `msg:",omitempty"`
	Pushed       *images.Pushed `msg:",omitempty"`
}

// id returns the ID of the image's record, which is "" for a loaded or built image.
func (c *PutImage) id() string {
	if len(c.Repositories) == 0 {
		return ""
	}
	return images.OwnID(c.Namespace, c.Digest)
}

// Key returns the key of the record that the command writes.
func (c *PutImage) Key() string { return cmp.Or(c.id(), c.Digest) }

func (*PutImage) apart() string { return "images" }

func (c *PutImage) check(x *tx) error {
	malformed := slices.ContainsFunc(c.Blobs, func(b images.Blob) bool { return !images.IsDigest(b.Digest) || b.Size < 0 })
	if malformed || !images.IsDigest(c.Digest) || len(c.Blobs) == 0 || len(c.Names)+len(c.Repositories) == 0 || c.NodeID == "" {
		return model.Errorf(model.CodeInvalid, "an image needs a digest, a name, blobs and a node")
	}
	if now := x.Image(c.Key()); now != nil && !now.Removed && now.Namespace != c.Namespace {
		return model.Errorf(model.CodeConflict, "the cluster holds image %.19s for another namespace: remove it first with steppe image delete", c.Digest)
	}
	switch {
	case c.id() != "" && x.Namespace(c.Namespace) == nil:
		return model.Errorf(model.CodeNotFound, "namespace %q not found", c.Namespace)
	case c.id() == "" && c.Namespace != "" && !c.Copied:
		return x.checkBuilding(c.Namespace, c.BuildID)
	}
	return nil
}

func (c *PutImage) apply(x *tx) (result, error) {
	if err := c.check(x); err != nil {
		return nil, err
	}
	key := c.Key()
	for _, other := range slices.Collect(x.Images()) {
		if other.Key() != key && other.Namespace == c.Namespace {
			anyArch := c.Pushed != nil || other.Pushed != nil
			x.endNames(other, func(n images.Name) bool { return (anyArch || n.Arch == c.Arch) && slices.Contains(c.Names, n.Ref) })
		}
	}
	next := images.Image{Digest: c.Digest, ID: c.id(), Ports: c.Ports, Volumes: c.Volumes, CreateIndex: x.index}
	if now := x.Image(key); now != nil {
		next = *now
	}
	if next.Removed || next.OrphanedAt != 0 {
		next.Repositories = nil
	}
	for _, repository := range c.Repositories {
		next.Repositories = withSorted(next.Repositories, repository)
	}
	if c.Pushed != nil && next.Pushed != nil && len(c.Pushed.Signatures) == 0 { // a new tag leaves the signatures that a promotion has brought
		pushed := *c.Pushed
		pushed.Signatures = next.Pushed.Signatures
		next.Pushed = &pushed
	} else {
		next.Pushed = cmp.Or(c.Pushed, next.Pushed)
	}
	next.Removed = false
	next.Namespace, next.OrphanedAt = c.Namespace, 0
	next.LoadedAt = x.time
	next.Holders = withSorted(next.Holders, c.NodeID)
	for _, b := range c.Blobs { // each archive of a multi-platform image may hold only some platforms
		if !slices.Contains(next.Blobs, b) {
			next.Blobs = append(slices.Clip(next.Blobs), b)
			next.SavedTo = ""
		}
	}
	for _, ref := range c.Names {
		if !slices.ContainsFunc(next.Names, func(n images.Name) bool { return n.Ref == ref && n.Arch == c.Arch && n.Until == 0 }) {
			next.Names = withName(next.Names, images.Name{Ref: ref, Arch: c.Arch, Since: x.index})
		}
	}
	x.putImage(next)
	return nil, nil
}

func withSorted(list []string, item string) []string {
	return slices.Compact(slices.Sorted(slices.Values(append(slices.Clip(list), item))))
}

func withName(names []images.Name, name images.Name) []images.Name {
	names = append(slices.Clip(names), name)
	oldest := slices.IndexFunc(names, func(n images.Name) bool { return n.Until != 0 })
	if own := slices.IndexFunc(names, func(n images.Name) bool { return n.Job == name.Job }); name.Job != "" && own < len(names)-1 {
		oldest = own // evict the job's own entry, so frequent scaling does not evict others
	}
	if len(names) > maxFormerNames && oldest >= 0 {
		return slices.Delete(names, oldest, oldest+1)
	}
	return names
}

// putImage writes an image's record, or deletes it if the image was removed and no node holds it any more.
func (x *tx) putImage(img images.Image) {
	img.ModifyIndex = x.index
	if img.Removed && len(img.Holders) == 0 {
		x.Delete(&img)
		return
	}
	x.Put(&img)
}

// endNames removes the matching names from an image's current names.
func (x *tx) endNames(img *images.Image, match func(images.Name) bool) {
	next := *img
	next.Names = slices.Clone(img.Names)
	for i, n := range next.Names {
		if n.Until == 0 && match(n) {
			next.Names[i].Until = x.index
		}
	}
	if !slices.Equal(next.Names, img.Names) {
		x.putImage(next)
	}
}

// carryImages pins the job version just written to the images of the version it was copied from, even if their names now refer
// to other images.
func (x *tx) carryImages(to *model.Job) {
	all := slices.Values(slices.Collect(x.Images()))
	for img, n := range images.NamedBy(all, to) {
		if images.Resolve(all, n.Ref, images.NextJob(to.Namespace), n.Arch) != img {
			x.pinImage(*x.Image(img.Key()), n, to)
		}
	}
}

// reviveImages is carryImages for a job version taken from a snapshot, where it used the given images. If an image has been
// removed since, its record is recreated with no holders, so that the image is fetched from the backups or reported as missing.
func (x *tx) reviveImages(saved []*images.Image, to *model.Job) {
	for img, n := range images.NamedBy(slices.Values(saved), to) {
		next := images.Image{Digest: img.Digest, Blobs: img.Blobs, Ports: img.Ports, Volumes: img.Volumes, LoadedAt: img.LoadedAt, CreateIndex: x.index}
		next.Namespace, next.ID, next.Repositories, next.Pushed = img.Namespace, img.ID, img.Repositories, img.Pushed
		if now := x.Image(img.Key()); now != nil {
			next = *now
		}
		next.Removed = false
		x.pinImage(next, n, to)
	}
}

// pinImage adds a name to an image. The name resolves to this image only for the job version that was just written.
func (x *tx) pinImage(img images.Image, n images.Name, job *model.Job) {
	img.Names = withName(img.Names, images.Name{Ref: n.Ref, Arch: n.Arch, Since: x.index, Until: x.index, Job: images.JobKey(job)})
	img.OrphanedAt = 0 // an undo has brought the job of a deleted namespace into a later one
	x.putImage(img)
}

// TrackImage records where an image is stored. Empty and nil fields are ignored, and the command does nothing if the digest is
// unknown. It returns no value.
type TrackImage struct {
	// Digest is the record's key.
	Digest                string
	AddHolder, DropHolder string  `msg:",omitempty"`
	SavedTo, Problem      *string `msg:",omitempty"`
}

func (c *TrackImage) apply(x *tx) (result, error) {
	now := x.Image(c.Digest)
	if now == nil {
		return nil, nil
	}
	next := *now
	next.Holders = slices.DeleteFunc(slices.Clone(now.Holders), func(id string) bool { return id == c.DropHolder })
	if c.AddHolder != "" {
		next.Holders = withSorted(next.Holders, c.AddHolder)
	}
	if len(next.Holders) == 0 {
		next.Holders = nil // nil, as it would be after a snapshot restore
	}
	if c.SavedTo != nil {
		next.SavedTo = *c.SavedTo
	}
	if c.Problem != nil {
		next.Problem = *c.Problem
	}
	x.putImage(next)
	return nil, nil
}

// RemoveImage removes names from an image. With Erase it removes the image itself, and the record is deleted once all nodes
// have deleted their copies. It fails with not_found, and with conflict if IfIndex is set and differs from the image's
// ModifyIndex. No value.
type RemoveImage struct {
	// Digest is the record's key.
	Digest  string
	Names   []string `msg:",omitempty"`
	Erase   bool     `msg:",omitempty"`
	IfIndex uint64   `msg:",omitempty"`
}

func (*RemoveImage) apart() string { return "images" }

func (c *RemoveImage) apply(x *tx) (result, error) {
	now := x.Image(c.Digest)
	switch {
	case now == nil:
		return nil, model.Errorf(model.CodeNotFound, "image not found")
	case c.IfIndex != 0 && c.IfIndex != now.ModifyIndex:
		return nil, changedMeanwhile("the image")
	case c.Erase:
		next := *now
		next.Removed = true
		next.Names = nil
		next.SavedTo = ""
		x.putImage(next)
		x.releaseCompanions(now)
	default:
		x.endNames(now, func(n images.Name) bool { return slices.Contains(c.Names, n.Ref) })
	}
	return nil, nil
}

// releaseCompanions takes the tags from the signatures and attestations of a removed image, so that they are collected too.
func (x *tx) releaseCompanions(gone *images.Image) {
	for _, other := range slices.Collect(x.Images()) {
		if other.Pushed != nil && other.Namespace == gone.Namespace {
			x.endNames(other, func(n images.Name) bool { return n.Accompanies(gone.Digest) })
		}
	}
}
