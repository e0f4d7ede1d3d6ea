package state

import (
	"cmp"
	"iter"
	"strings"

	"github.com/steppe-project/steppe/model/operation"
)

// TableOperations holds the operations that the leader drives, and the last ones that have ended.
const TableOperations Table = "operations"

const (
	operationsByNamespace = 1
	operationsActive      = 2
)

var operationSchema = declare(schema[operation.Operation]{
	name: TableOperations, section: 93,
	key: func(o *operation.Operation) string { return o.ID },
	indexes: []index[operation.Operation]{
		{order: func(a, b *operation.Operation) int { return strings.Compare(a.ID, b.ID) }},
		{order: compareOperations},
		{order: compareOperations, has: func(o *operation.Operation) bool { return o.Status.Active() }},
	},
})

func compareOperations(a, b *operation.Operation) int {
	return cmp.Or(strings.Compare(a.Namespace, b.Namespace), cmp.Compare(a.CreateIndex, b.CreateIndex), strings.Compare(a.ID, b.ID))
}

// Operation returns an operation, or nil.
func (s *Snapshot) Operation(id string) *operation.Operation { return operationSchema.get(s, id) }

// Operations yields all operations.
func (s *Snapshot) Operations() iter.Seq[*operation.Operation] { return operationSchema.all(s) }

// OperationsIn yields the operations of a namespace, oldest first. Those on machines have the empty namespace.
func (s *Snapshot) OperationsIn(namespace string) iter.Seq[*operation.Operation] {
	in := func(o *operation.Operation) int { return strings.Compare(o.Namespace, namespace) }
	return operationSchema.tree(s, operationsByNamespace).Scan(in, nil, false)
}

// ActiveOperations yields the operations that are in progress.
func (s *Snapshot) ActiveOperations() iter.Seq[*operation.Operation] {
	return operationSchema.tree(s, operationsActive).All()
}

// TableRebootWindow holds the weekly window for reboots, if there is one.
const TableRebootWindow Table = "reboot_window"

var rebootWindowSchema = declare(keyed(TableRebootWindow, 97, func(*operation.RebootWindow) string { return "window" }))

// RebootWindow returns the weekly window for reboots, or nil.
func (s *Snapshot) RebootWindow() *operation.RebootWindow { return rebootWindowSchema.get(s, "window") }
