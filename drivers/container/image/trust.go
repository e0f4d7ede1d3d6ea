package image

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/drivers/container/image/cosign"
	"github.com/steppe-project/steppe/drivers/container/image/registry"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/images/signing"
	"github.com/steppe-project/steppe/plugins"
)

// untrusted is the error for an image that does not meet a Request's Trust.
type untrusted string

// Error implements error.
func (e untrusted) Error() string { return string(e) }

// Untrusted reports whether a pull failed because the image lacks a valid signature.
func Untrusted(err error) bool {
	_, ok := errors.AsType[untrusted](err)
	return ok
}

// ErrArchive refuses an image that did not come from a registry.
const ErrArchive = untrusted("the namespace runs only signed images, and an image from an archive has no signature: " +
	"push it to a registry and sign it there")

// Meets reports whether the image is known to meet t, which may be nil, under a name. It asks no registry.
func (i *Image) Meets(n Name, t *plugins.ImageTrust) bool {
	return t == nil || slices.Contains(t.Digests, i.Digest) ||
		slices.ContainsFunc(signing.ParseAll(t.Keys), func(k signing.Key) bool { return slices.Contains(i.signers, signedIn(n, k.ID)) })
}

// signedIn is how a record notes a signature. It counts only for its repository, where a node without the record would look for it.
func signedIn(n Name, keyID string) string { return n.repository() + " " + keyID }

// refuseLoaded explains why an image that the cluster holds cannot run.
func refuseLoaded(ref string, img *Image) error {
	if img.audience.Access == restricted {
		return fmt.Errorf("image %s: %w", ref, untrusted("the cluster holds no signature of it by a key of the namespace. "+
			"Sign a pushed image with cosign; a built one counts as signed only with trust_builds = true in the "+
			"namespace's signed_images. To run a signed copy from a registry instead, set force_pull"))
	}
	return fmt.Errorf("image %s was loaded: %w. If that is done, remove this copy with steppe image delete", ref, ErrArchive)
}

// checkSignature runs before any layer is fetched. It returns the ID of the key that has signed the image, or "" if nothing had to be
// checked. A signature of the index covers every platform, and one of this platform's manifest covers all that runs here.
func (s *Store) checkSignature(ctx context.Context, src *registry.Client, n Name, c *content, t *plugins.ImageTrust) (string, error) {
	img, err := s.Find(c.digest)
	if err != nil || img.Digest != c.digest {
		img = &Image{Digest: c.digest, Manifest: c.manifest}
	}
	if img.Meets(n, t) {
		return "", nil
	}
	keys := signing.ParseAll(t.Keys)
	why := cosign.ErrUnsigned
	for _, digest := range slices.Compact([]string{img.Digest, cmp.Or(img.Manifest, img.Digest)}) {
		signer, err := cosign.Verify(ctx, src, digest, keys)
		switch err {
		case cosign.ErrUnsigned:
		case cosign.ErrWrongKey, cosign.ErrCopied, cosign.ErrCrowded:
			why = err
		default:
			return signer, err
		}
	}
	text := fmt.Sprintf("the namespace runs only signed images, and %.19s %v", img.Digest, why)
	if why == cosign.ErrWrongKey {
		text += " (" + cmp.Or(strings.Join(seq.Map(keys, signing.Key.String), ", "), "it has none") + ")"
	}
	if why == cosign.ErrUnsigned {
		text += s.movedTag(ctx, src, n, t)
	}
	return "", untrusted(fmt.Sprintf("%s. To allow it: cosign sign --key KEY %s@%s", text, n.repository(), img.Digest))
}

// maxOtherImages limits how many images of a repository are checked for a hint.
const maxOtherImages = 5

// movedTag says what points to a tag that was moved after its image had been signed. A signature does not name its tag, so only a node
// that has the earlier image can be sure.
func (s *Store) movedTag(ctx context.Context, src *registry.Client, n Name, t *plugins.ImageTrust) string {
	if n.Digest != "" {
		return ""
	}
	if before, err := s.Find(n.String()); err == nil && before.Meets(n, t) {
		return fmt.Sprintf(": the tag was moved to it from %.19s, which is signed", before.Digest)
	}
	ctx, cancel := context.WithTimeout(ctx, tagsTimeout)
	defer cancel()
	tags, _ := src.Tags(ctx) // only for the hint
	tags = seq.Select(tags, func(tag string) bool { return strings.HasPrefix(tag, "sha256-") && !strings.HasSuffix(tag, ".att") })
	signed := func(tag string) bool { // the tag of a bundle may hold only attestations
		_, err := cosign.Verify(ctx, src, strings.Replace(strings.TrimSuffix(tag, ".sig"), "-", ":", 1), signing.ParseAll(t.Keys))
		return err == nil
	}
	if slices.ContainsFunc(tags[:min(len(tags), maxOtherImages)], signed) {
		return ": other images of this repository are, so the tag may have been moved after signing"
	}
	return ""
}

// noteOrigin stores that the repository of n has an image and, unless signer is empty, that this key has signed it there. Later starts
// then need no registry.
func (s *Store) noteOrigin(n Name, digest, signer string) error {
	return s.amend(digest, func(r *record) (changed bool) {
		if !slices.Contains(r.Repositories, n.repository()) {
			r.Repositories, changed = append(slices.Clip(r.Repositories), n.repository()), true
		}
		if signer != "" && !slices.Contains(r.Signers, signedIn(n, signer)) {
			r.Signers, changed = append(slices.Clip(r.Signers), signedIn(n, signer)), true
		}
		return changed
	})
}
