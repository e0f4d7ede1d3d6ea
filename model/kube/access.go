package kube

import (
	"bytes"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

// RBAC is the API group of roles and their bindings.
const RBAC = "rbac.authorization.k8s.io"

// The objects that Kubernetes' clients expect in every cluster.
const (
	SystemNamespace = "kube-system"
	DefaultAccount  = "default"
	// RootCA is the ConfigMap of each namespace that has the certificate of APIAuthority.
	RootCA = "kube-root-ca.crt"
	// APIService is the Service of the default namespace at which pods reach the Kubernetes API.
	APIService = "kubernetes"
	// APIAddress is that Service's address. It is on each pod's own loopback interface.
	APIAddress = "127.96.0.1"
)

// The certificate authorities of the Kubernetes API.
const (
	// APIAuthority signs the certificates with which nodes serve the API to pods.
	APIAuthority = "kubernetes"
	// ProxyAuthority signs the certificates with which servers call aggregated APIs, under the name ProxyClient.
	ProxyAuthority = "front-proxy"
	ProxyClient    = "front-proxy-client"
)

// SystemNamespaces are shown by the Kubernetes API from the start, and are created with their first object.
var SystemNamespaces = []string{"kube-node-lease", "kube-public", SystemNamespace}

// IsBuiltInNamespace reports whether every cluster has a namespace of a name.
func IsBuiltInNamespace(name string) bool {
	return name == model.DefaultNamespace || slices.Contains(SystemNamespaces, name)
}

// SameGrant reports whether two versions of a role or binding give the same rights to the same subjects.
func SameGrant(a, b *Object) bool {
	first, errFirst := plainManifest(a.Manifest)
	second, errSecond := plainManifest(b.Manifest)
	same := func(x, y any) bool { return bytes.Equal(encode(x), encode(y)) }
	// Labels decide which roles a ClusterRole is aggregated into.
	moves := a.Key.Kind == "ClusterRole" && !same(at(first, "metadata", "labels"), at(second, "metadata", "labels"))
	return errFirst == nil && errSecond == nil && !moves && same(grantOf(first), grantOf(second))
}

// grantOf returns the content of a role or binding without the apiGroup of its references. That follows from their kind, and is
// filled in by any write: a new label must not make its writer the author of the grant.
func grantOf(manifest map[string]any) any {
	subjects, _ := manifest["subjects"].([]any)
	for _, ref := range append([]any{manifest["roleRef"]}, subjects...) {
		fields, _ := ref.(map[string]any)
		delete(fields, "apiGroup")
	}
	return content(manifest)
}

// WithoutAccountsOf returns the manifest of a binding without the subjects that stand for a namespace's accounts, or nil if it has none.
func WithoutAccountsOf(namespace string, manifest []byte) []byte {
	binding, _ := plainManifest(manifest) // one that cannot be read binds nobody
	subjects, _ := binding["subjects"].([]any)
	kept := slices.DeleteFunc(slices.Clone(subjects), func(s any) bool {
		name, _ := at(s, "name").(string)
		switch at(s, "kind") {
		case "ServiceAccount":
			return at(s, "namespace") == namespace
		case "Group":
			return name == "system:serviceaccounts:"+namespace
		}
		return strings.HasPrefix(name, acl.AccountPrefix+namespace+":")
	})
	if len(kept) == len(subjects) {
		return nil
	}
	binding["subjects"] = kept
	return encode(binding)
}
