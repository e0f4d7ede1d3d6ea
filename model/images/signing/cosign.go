package signing

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
)

const (
	simpleLayer      = "application/vnd.dev.cosign.simplesigning.v1+json"
	simpleAnnotation = "dev.cosignproject.cosign/signature"
	simpleType       = "cosign container image signature"

	bundleLayer   = "application/vnd.dev.sigstore.bundle"
	statementType = "application/vnd.in-toto+json"
	// SignedPredicate is the type of a bundle's statement that is a signature, and no attestation.
	SignedPredicate = "https://sigstore.dev/cosign/sign/v1"

	// maxSignatures limits the signatures of one bundle.
	maxSignatures = 16
	// MaxLayerBytes is the size above which a layer is not taken for a signature.
	MaxLayerBytes = 256 << 10
)

// Signature is a message with its signatures, and the images that it vouches for.
type Signature struct {
	Message []byte
	Values  [][]byte
	Digests []string
}

// Signer returns the index of a key that has signed the message, or -1.
func (s Signature) Signer(keys []Key) int {
	return slices.IndexFunc(keys, func(k Key) bool {
		return slices.ContainsFunc(s.Values, func(value []byte) bool { return k.Signed(s.Message, value) })
	})
}

// ParseAll leaves out a key that only a newer version can read. That can only refuse more images.
func ParseAll(texts []string) (keys []Key) {
	for _, text := range texts {
		if key, err := Parse(text); err == nil {
			keys = append(keys, key)
		}
	}
	return keys
}

// IsLayer reports whether cosign stores signatures in layers of a media type.
func IsLayer(mediaType string) bool {
	return mediaType == simpleLayer || strings.HasPrefix(mediaType, bundleLayer)
}

// ReadLayer returns the signature in such a layer, or nil if it has something else.
func ReadLayer(mediaType string, annotations map[string]string, data []byte) *Signature {
	if mediaType == simpleLayer {
		return parseSimple(data, annotations[simpleAnnotation])
	}
	return parseBundle(data)
}

// parseSimple returns nil for anything but the signature of an image.
func parseSimple(payload []byte, signature string) *Signature {
	var p struct {
		Critical struct {
			Type  string
			Image struct {
				Digest string `json:"docker-manifest-digest"`
			}
		}
	}
	raw, err := base64.StdEncoding.DecodeString(signature)
	if err != nil || json.Unmarshal(payload, &p) != nil || p.Critical.Type != simpleType {
		return nil
	}
	return &Signature{Message: payload, Values: [][]byte{raw}, Digests: []string{p.Critical.Image.Digest}}
}

// parseBundle returns nil for anything but the signature of an image. An attestation, such as a report of vulnerabilities, has the
// same form and may have the same key, but approves nothing.
func parseBundle(data []byte) *Signature {
	var bundle struct {
		DSSEEnvelope struct {
			Payload     []byte
			PayloadType string
			Signatures  []struct{ Sig []byte }
		}
	}
	var statement struct {
		PredicateType string
		Subject       []struct{ Digest map[string]string }
	}
	e := &bundle.DSSEEnvelope
	if json.Unmarshal(data, &bundle) != nil || e.PayloadType != statementType || len(e.Signatures) > maxSignatures {
		return nil
	}
	if json.Unmarshal(e.Payload, &statement) != nil || statement.PredicateType != SignedPredicate {
		return nil
	}
	// DSSE signs the payload together with its type.
	out := &Signature{Message: fmt.Appendf(nil, "DSSEv1 %d %s %d %s", len(e.PayloadType), e.PayloadType, len(e.Payload), e.Payload)}
	for _, s := range e.Signatures {
		out.Values = append(out.Values, s.Sig)
	}
	for _, s := range statement.Subject {
		out.Digests = append(out.Digests, "sha256:"+s.Digest["sha256"])
	}
	return out
}
