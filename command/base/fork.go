package base

import (
	"flag"

	"github.com/steppe-project/steppe/model/repos"
)

// ForkAccess has the options that say what a fork gets beside its app's code and data.
type ForkAccess struct {
	secrets, allow Strings
	allSecrets     bool
}

// Flags adds the options.
func (a *ForkAccess) Flags(fs *flag.FlagSet) {
	fs.Var(&a.secrets, "with-secret", "Give the fork production's value of the secret with this `name`. Can be repeated.")
	fs.BoolVar(&a.allSecrets, "with-secrets", false, "Give the fork all of production's secrets, except those that have a value for previews.")
	fs.Var(&a.allow, "allow", "Let the fork connect to this `destination`: internet, an address with an optional port, a range, or NAMESPACE/JOB. "+
		"Can be repeated.")
}

// Value returns what the options ask for.
func (a *ForkAccess) Value() repos.ForkAccess {
	access := repos.ForkAccess{Secrets: a.secrets, Allow: a.allow}
	if a.allSecrets {
		access.Secrets = append(access.Secrets, "*")
	}
	return access
}
