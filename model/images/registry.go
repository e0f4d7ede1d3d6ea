package images

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/lazy"
)

// maxRepositoryBytes is the longest name that Docker accepts, with the registry's host.
const maxRepositoryBytes = 255

// MaxManifestBytes is the size of manifests that the distribution specification asks registries to accept.
const MaxManifestBytes = 4 << 20

var (
	repositoryForm = lazy.Regexp(`^[a-z0-9]+((\.|_|__|-+)[a-z0-9]+)*(/[a-z0-9]+((\.|_|__|-+)[a-z0-9]+)*)*$`)
	tagForm        = lazy.Regexp(`^\w[\w.-]{0,127}$`)
)

// IsRepository reports whether the distribution specification allows a repository's name.
func IsRepository(name string) bool {
	return len(name) <= maxRepositoryBytes && repositoryForm().MatchString(name)
}

// IsTag reports whether the distribution specification allows a tag.
func IsTag(tag string) bool { return tagForm().MatchString(tag) }

// DigestOf returns the digest of a blob.
func DigestOf(data []byte) string { return fmt.Sprintf("%s%x", digestPrefix, sha256.Sum256(data)) }

// OwnID returns the ID of a namespace's own record of an image. It has the form of a digest, so that nodes can store the blobs under
// it. It is the digest of no manifest, because it hashes no JSON.
func OwnID(namespace, digest string) string { return DigestOf([]byte(digest + " in " + namespace)) }

// Key identifies the image's record, and its copies on nodes and in backups.
func (i *Image) Key() string { return cmp.Or(i.ID, i.Digest) }

// OwnedBy reports whether the image is one that a namespace has built or pushed, and can still use.
func (i *Image) OwnedBy(namespace string) bool {
	return i.Namespace == namespace && i.OrphanedAt == 0 && !i.Removed
}

// Blob returns one of the image's blobs.
func (i *Image) Blob(digest string) (blob Blob, found bool) {
	if at := slices.IndexFunc(i.Blobs, func(b Blob) bool { return b.Digest == digest }); at >= 0 {
		return i.Blobs[at], true
	}
	return Blob{}, false
}

// Tags yields the image's present names in a repository of its namespace, each with its tag. These are HOST/NAMESPACE/REPOSITORY:TAG
// for any host, because every agent is the same registry, and localhost/REPOSITORY:TAG, as builds are called.
func (i *Image) Tags(repository string) iter.Seq2[Name, string] {
	return func(yield func(Name, string) bool) {
		for _, n := range i.Names {
			_, path, _ := strings.Cut(n.Ref, "/")
			tag, found := strings.CutPrefix(path, i.Namespace+"/"+repository+":")
			if !found {
				tag, found = strings.CutPrefix(n.Ref, "localhost/"+repository+":")
			}
			if found && n.Until == 0 && !yield(n, tag) {
				return
			}
		}
	}
}

// InRepository reports whether the registry API shows the image in a repository of its namespace.
func (i *Image) InRepository(repository string) bool {
	for range i.Tags(repository) {
		return true
	}
	return slices.Contains(i.Repositories, repository)
}

// Accompanies reports whether a name has one of the tags under which cosign stores the signatures and attestations of an image.
func (n Name) Accompanies(digest string) bool {
	return strings.Contains(n.Ref, ":"+strings.Replace(digest, ":", "-", 1))
}

// BlobsOf returns the size of each blob in a namespace's images, by digest.
func BlobsOf(all iter.Seq[*Image], namespace string) map[string]int64 {
	sizes := map[string]int64{}
	for img := range all {
		if img.OwnedBy(namespace) {
			for _, b := range img.Blobs {
				sizes[b.Digest] = b.Size
			}
		}
	}
	return sizes
}

// BytesOf returns the size of a namespace's images. A blob that several of them share counts once.
func BytesOf(all iter.Seq[*Image], namespace string) (bytes int64) {
	for _, size := range BlobsOf(all, namespace) {
		bytes += size
	}
	return bytes
}
