// Package devicename turns the names that Kubernetes and CDI give to kinds of devices into those of job files.
package devicename

import "strings"

// KindAttribute is the attribute in which a node's device group keeps its original name.
const KindAttribute = "kind"

// Split turns nvidia.com/gpu into nvidia and gpu. A domain of any other form is not shortened, so that two kinds never end up
// in one device group.
func Split(kind string) (vendor, class string) {
	vendor, class, _ = strings.Cut(kind, "/")
	if short := strings.TrimSuffix(vendor, ".com"); !strings.Contains(short, ".") {
		return short, class
	}
	return vendor, class
}

// Extended reports whether a Kubernetes resource is one that a device plugin may offer.
func Extended(resource string) bool {
	domain, class, _ := strings.Cut(resource, "/")
	native := domain == "kubernetes.io" || strings.HasSuffix(domain, ".kubernetes.io")
	return domain != "" && class != "" && !native && !strings.Contains(class, "/")
}
