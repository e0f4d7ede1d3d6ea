// Package cosign finds and checks the signatures that cosign stores beside an image in its registry.
//
// It reads both formats: a payload of "simple signing" under the tag sha256-HASH.sig, and a Sigstore bundle among the image's
// referrers, which a registry lists through its referrers API or under the tag sha256-HASH. Nothing that the registry says about a
// signature is believed: only the signed payload tells which image it is for. Transparency logs and certificates are not consulted.
package cosign

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/drivers/container/image/registry"
	"github.com/steppe-project/steppe/model/images/document"
	"github.com/steppe-project/steppe/model/images/signing"
)

const (
	predicateAnnotation = "dev.sigstore.bundle.predicateType"

	// maxRequests limits the manifests and blobs that are read for one image.
	maxRequests = 200
	maxPages    = 20
)

// Why an image is refused.
var (
	ErrUnsigned = errors.New("is not signed")
	ErrWrongKey = errors.New("is signed, but with none of the namespace's keys")
	ErrCopied   = errors.New("has a signature that was made for another image")
	ErrCrowded  = errors.New("has too many attestations and signatures to read all, and none of those that were read is a signature by the namespace's keys")
)

// descriptor and manifest are more lenient than the library's types, so that one odd referrer does not hide the others.
type descriptor struct {
	MediaType, Digest string
	Size              int64
	Annotations       map[string]string
}

type manifest struct{ Layers, Manifests []descriptor }

// search looks for a signature of one image.
type search struct {
	src      *registry.Client
	keys     []signing.Key
	digest   string
	requests int
	signer   string // the ID of the key, once a signature has passed
	why      error
}

// Verify returns the ID of a key that has signed the manifest with a digest. If there is none, the error is one of this package. Any
// other error means that the registry could not be asked.
func Verify(ctx context.Context, src *registry.Client, digest string, keys []signing.Key) (string, error) {
	s := &search{src: src, keys: keys, digest: digest, why: ErrUnsigned}
	tag := strings.Replace(digest, ":", "-", 1)
	for _, name := range []string{tag + ".sig", tag} {
		m, err := src.Manifest(ctx, name)
		if err == nil {
			err = s.walk(ctx, parseManifest(m), true)
		}
		if s.signer != "" || !absent(err) {
			return s.signer, err
		}
	}
	all, err := s.referrers(ctx)
	if absent(err) {
		err = s.walk(ctx, all, true)
	}
	switch {
	case s.signer != "" || !absent(err):
		return s.signer, err
	case s.requests > maxRequests:
		return "", ErrCrowded
	}
	return "", s.why
}

// referrers joins the pages of the registry's list.
func (s *search) referrers(ctx context.Context) (all manifest, err error) {
	page := ""
	for range maxPages {
		var m *registry.Manifest
		if m, page, err = s.src.Referrers(ctx, s.digest, page); err != nil {
			break
		}
		all.Manifests = append(all.Manifests, parseManifest(m).Manifests...)
		if page == "" {
			break
		}
	}
	return all, err
}

func parseManifest(from *registry.Manifest) (m manifest) {
	if document.Decode(from.Body, &m) != nil {
		return manifest{}
	}
	return m
}

// likeliestFirst orders referrers for a search that may not reach all. Those that claim to be signatures come first. The others are
// taken from both ends, because an image is signed when it is built or when a key changes, and collects attestations in between.
func likeliestFirst(all []descriptor) []descriptor {
	var claimed, others []descriptor
	for i := range all {
		d := all[i/2]
		if i%2 == 0 {
			d = all[len(all)-1-i/2]
		}
		if d.Annotations[predicateAnnotation] == signing.SignedPredicate {
			claimed = append(claimed, d)
		} else {
			others = append(others, d)
		}
	}
	return append(claimed, others...)
}

// absent reports whether a request succeeded or found nothing. Registries answer in many ways for what they lack, and this one has
// just delivered the image, so every lasting refusal counts.
func absent(err error) bool {
	e, ok := errors.AsType[*registry.Error](err)
	return err == nil || ok && !e.Temporary()
}

// walk checks the layers of a manifest, and with top set those of the manifests that it lists. The types in a list of referrers are
// ignored, because cosign has written wrong ones.
func (s *search) walk(ctx context.Context, m manifest, top bool) error {
	for _, l := range slices.Backward(m.Layers) { // the newest signature is the likeliest
		if err := s.check(ctx, l); s.signer != "" || !absent(err) {
			return err
		}
	}
	for _, d := range likeliestFirst(m.Manifests) {
		if !top || !s.mayRead(d) {
			continue
		}
		referrer, err := s.src.Manifest(ctx, d.Digest)
		if err == nil {
			err = s.walk(ctx, parseManifest(referrer), false)
		}
		if s.signer != "" || !absent(err) {
			return err
		}
	}
	return nil
}

func (s *search) mayRead(d descriptor) bool {
	s.requests++
	hex, ok := strings.CutPrefix(d.Digest, "sha256:")
	return ok && strings.Trim(hex, "0123456789abcdef") == "" && d.Size <= signing.MaxLayerBytes && s.requests <= maxRequests
}

// check reads a layer, if it may be a signature, and notes what it proves.
func (s *search) check(ctx context.Context, l descriptor) error {
	if !signing.IsLayer(l.MediaType) || !s.mayRead(l) {
		return nil
	}
	blob, err := s.src.Blob(ctx, l.Digest, -1)
	if err != nil {
		return err
	}
	defer blob.Close()
	data, err := io.ReadAll(io.LimitReader(blob, signing.MaxLayerBytes))
	if err != nil {
		return err
	}
	s.judge(signing.ReadLayer(l.MediaType, l.Annotations, data))
	return nil
}

func (s *search) judge(found *signing.Signature) {
	if found == nil {
		return
	}
	i := found.Signer(s.keys)
	switch {
	case !slices.Contains(found.Digests, s.digest):
		s.why = ErrCopied
	case i >= 0:
		s.signer = s.keys[i].ID
	case s.why == ErrUnsigned:
		s.why = ErrWrongKey
	}
}
