package fsm

import (
	"slices"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
)

// WriteOpenness gives each namespace the settings with which it stays as open as it was. Their indexes stay, because nobody has
// edited them. No value.
type WriteOpenness struct{}

func (*WriteOpenness) needsNewestLevel() bool { return true }

func (*WriteOpenness) apply(x *tx) (result, error) {
	for _, n := range slices.Collect(x.Namespaces(state.Range{})) {
		x.Put(n.Upgraded())
	}
	return nil, nil
}

// DropOpenness removes the settings of namespaces that the previous release does not know, also in the trash. No value.
type DropOpenness struct{}

func (*DropOpenness) needsNewestLevel() bool { return true }

func (*DropOpenness) apply(x *tx) (result, error) {
	for _, n := range slices.Collect(x.Namespaces(state.Range{})) {
		x.Put(n.WithoutExceptions())
	}
	for _, item := range slices.Collect(x.Trash(model.AllNamespaces)) {
		if item.Tenant != nil && item.Tenant.HasExceptions() {
			next := *item
			next.Tenant = item.Tenant.WithoutExceptions()
			x.Put(&next)
		}
	}
	return nil, nil
}

func (c *UpsertNamespace) needsNewestLevel() bool {
	return c.Namespace != nil && c.Namespace.HasExceptions()
}

func (c *CopyNamespace) needsNewestLevel() bool { return c.Namespace.HasExceptions() }

func (c *Undelete) needsNewestLevel() bool {
	return c.Item.Tenant != nil && c.Item.Tenant.HasExceptions()
}
