package tenancy

import (
	"fmt"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/images/signing"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
)

// MaxSigningKeys limits the keys of a namespace, which travel with each of its allocations.
const MaxSigningKeys = 16

// RestrictsContainers reports whether the capabilities have a rule that nodes enforce.
func (c *Capabilities) RestrictsContainers() bool {
	return c != nil && (c.SignedImages != nil || c.UserNamespaces)
}

// RestrictsContainers reports whether the namespace has a rule that nodes enforce. n may be nil.
func (n *Namespace) RestrictsContainers() bool {
	return n != nil && n.Capabilities.RestrictsContainers()
}

// SignedImages returns the namespace's rule on signatures, or nil. n may be nil.
func (n *Namespace) SignedImages() *SignedImages {
	if n == nil {
		return nil
	}
	return n.rules().SignedImages
}

// signatureViolation returns why a task could never pass the rule on signatures, or "". The signature itself is checked by the node.
func (n *Namespace) signatureViolation(t *model.Task) string {
	rule, archive := n.SignedImages(), t.Config["load"]
	switch {
	case rule == nil:
	case footprint.Driver(t.Driver) != footprint.Container:
		return fmt.Sprintf("signed_images allows only containers, and driver %q checks no signature", t.Driver)
	case archive != nil && archive != "":
		return "signed_images forbids load, because an archive has no signature: push the image to a registry and sign it there"
	case t.Config["builder"] == true && !rule.TrustBuilds:
		return "a build runs unsigned code, which signed_images allows only with trust_builds = true"
	}
	return ""
}

func (n *Namespace) validateSignedImages() error {
	rule := n.SignedImages()
	switch {
	case rule == nil:
		return nil
	case len(rule.Keys) == 0 && !rule.TrustBuilds:
		return invalid("namespace %q: signed_images would refuse every image: give it keys, or set trust_builds", n.Name)
	case len(rule.Keys) > MaxSigningKeys:
		return invalid("namespace %q: signed_images has %d keys; at most %d", n.Name, len(rule.Keys), MaxSigningKeys)
	}
	for i, text := range rule.Keys {
		if _, err := signing.Parse(text); err != nil {
			return invalid("namespace %q: key %d of signed_images: %v", n.Name, i+1, err)
		}
	}
	return nil
}
