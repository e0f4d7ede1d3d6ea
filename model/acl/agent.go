package acl

import (
	"fmt"
	"slices"
)

// AgentRole is the ready-made role of coding agents.
const AgentRole = "agent"

// AgentPolicy returns the rules of AgentRole for a namespace, or for all with "*".
func AgentPolicy(namespace string) string {
	return fmt.Sprintf(`namespace %q {
  policy       = "read"
  capabilities = ["submit-job", "read-logs", "host-volume-create", "undoable-only"]
  variables {
    path "*" { capabilities = ["list", "write", "destroy"] }
  }
}
host_volume "*" { policy = "write" }
node { policy = "read" }
`, namespace)
}

// UndoableOnly reports whether one of the rules has that capability.
func (rules Rules) UndoableOnly() bool {
	return slices.ContainsFunc(rules, func(r Rule) bool { return slices.Contains(r.Capabilities, UndoableOnly) })
}

// UndoableOnly reports whether the principal, or one whose rights it has borrowed, may do only what can be undone.
func (p *Principal) UndoableOnly() bool {
	return p.Rules.UndoableOnly() || slices.ContainsFunc(p.Limits, Rules.UndoableOnly)
}
