package fsm

import (
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/repos"
)

// expireForks has the leader delete the forks of a restored state. Their data is in no backup, and may have been erased since.
func (x *tx) expireForks() {
	for _, f := range x.Forks(model.AllNamespaces, "") {
		next := repos.Expiring(x.Txn.Namespace(f.Namespace), 0)
		next.ModifyIndex = x.index
		x.Put(next)
	}
}
