package state

import (
	"iter"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/trash"
)

// The tables of variables.
const (
	TableVariables   Table = "variables"
	TableVariableKey Table = "variable_key"
	TableLocks       Table = "variable_locks"
)

var (
	variableSchema = declare(namespaced(TableVariables, 47, func(v *model.SealedVariable) (string, string) {
		return v.Namespace, v.Path
	}).called(trash.Variable).counted())
	variableKeySchema = declare(keyed(TableVariableKey, 48, func(*model.VariableKey) string { return "key" }))
	lockSchema        = declare(keyed(TableLocks, 56, func(l *model.HeldLock) string { return l.Namespace + "/" + l.Path }))
)

// TopicVariable returns a topic that fires when a variable is created, changed or deleted.
func TopicVariable(namespace, path string) Topic { return TopicKey(TableVariables, namespace+"/"+path) }

// Variable returns a variable, or nil.
func (s *Snapshot) Variable(namespace, path string) *model.SealedVariable {
	return variableSchema.getIn(s, namespace, path)
}

// Variables yields variables by namespace and path.
func (s *Snapshot) Variables(r Range) iter.Seq[*model.SealedVariable] {
	return scanNamespaced(variableSchema.tree(s, byKey), func(v *model.SealedVariable) (string, string) { return v.Namespace, v.Path }, r)
}

// VariableKey returns the row that identifies the key that encrypts variables, or nil.
func (s *Snapshot) VariableKey() *model.VariableKey { return variableKeySchema.get(s, "key") }

// VariableKeyID returns the ID of the key that encrypts all variables, or "" if there is none yet.
func (s *Snapshot) VariableKeyID() string {
	if k := s.VariableKey(); k != nil {
		return k.ID
	}
	return ""
}

// Lock returns the lock of a variable, or nil.
func (s *Snapshot) Lock(namespace, path string) *model.HeldLock {
	return lockSchema.get(s, namespace+"/"+path)
}

// Locks yields the locks of all variables.
func (s *Snapshot) Locks() iter.Seq[*model.HeldLock] { return lockSchema.all(s) }
