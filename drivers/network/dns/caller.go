package dns

import (
	"cmp"
	"slices"

	"github.com/steppe-project/steppe/plugins"
)

// Caller is a client of the name server. The zero value is a program of the machine.
type Caller struct {
	Namespace string
	// These are as in plugins.NetworkRequest.
	Search, Networks []string
	Pod              bool
}

// networks returns those on which the caller looks up a bare name.
func (c Caller) networks() []string {
	if len(c.Networks) > 0 {
		return c.Networks
	}
	return append(slices.Clip(c.Search), plugins.SharedNetwork)
}

func (c Caller) inProject() bool { return !slices.Contains(c.networks(), plugins.SharedNetwork) }

// SearchDomain returns the domain that the caller's resolver is to append to a bare name.
func (c Caller) SearchDomain() string {
	domain := cmp.Or(c.Namespace, defaultNamespace) + "." + plugins.ServiceDomain
	if c.inProject() {
		return plugins.BareLabel + "." + domain
	}
	return domain
}
