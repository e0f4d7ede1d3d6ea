package kinds

// This file leads from the types that other files than blocks have too, to the rows that store them.

import (
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/tenancy"
)

// Row returns the quota of a name.
func (q *Quota) Row(name string) *tenancy.Quota { return Copy(&tenancy.Quota{Name: name}, q) }

// Row returns the node pool of a name.
func (p *NodePool) Row(name string) *model.NodePool { return Copy(&model.NodePool{Name: name}, p) }

// Row returns the namespace of a name.
func (n *Namespace) Row(name string) *tenancy.Namespace {
	row := Copy(&tenancy.Namespace{Name: name}, n)
	row.Open = n.Closed != nil && !*n.Closed
	if c := row.Capabilities; c != nil {
		for _, list := range []*[]string{&c.RouteHosts, &c.OutsideBackends, &c.Registries, &c.NFSExports} {
			if *list != nil && len(*list) == 0 { // to the API, an empty list allows everything
				*list = []string{"none"}
			}
		}
	}
	return row
}

// NamespaceOf describes a stored namespace.
func NamespaceOf(row *tenancy.Namespace) *Namespace {
	n := Copy(&Namespace{}, row)
	if row.Open {
		n.Closed = new(false)
	}
	if c := n.Capabilities; c != nil {
		for _, list := range []**[]string{&c.RouteHosts, &c.OutsideBackends, &c.Registries, &c.NFSExports} {
			if *list != nil && len(**list) == 0 {
				*list = nil
			}
		}
	}
	return n
}
