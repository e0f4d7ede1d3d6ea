package fsm

import (
	"cmp"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/routing"
)

// expireForks has the leader delete the forks of a restored state. Their data is in no backup, and may have been erased since.
func (x *tx) expireForks() {
	for _, f := range x.Forks(model.AllNamespaces, "") {
		next := repos.Expiring(x.Txn.Namespace(f.Namespace), 0)
		next.ModifyIndex = x.index
		x.Put(next)
	}
}

// takesHostOfFork reports whether a route newly asks for a host that a fork may need. Previews and forks do not choose their hosts.
func (x *tx) takesHostOfFork(e *routing.Entry) bool {
	label, domain, _ := strings.Cut(e.Host, ".")
	_, rest, _ := strings.Cut("-"+label, "-"+repos.ForkPrefix)
	if !strings.Contains(rest, "--") || domain != cmp.Or(x.Txn.IngressSettings().Domain, "localhost") || !x.follows(forkHostsAreReserved) {
		return false
	}
	hasIt := seq.Any(x.RoutesOfHost(e.Host), func(other *routing.Entry) bool { return other.Namespace == e.Namespace })
	return !hasIt && repos.OwnerOf(x.Txn.Namespace(e.Namespace)) == ""
}
