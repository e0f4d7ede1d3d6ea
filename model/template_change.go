package model

import (
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
)

// MaxChangedVariables limits the variables that a TemplateChange names.
const MaxChangedVariables = 8

// TemplateChange is a variable update that was rendered into a task's templates, and since which the task has not become
// healthy yet. It counts against the group's max_parallel. If it fails, the group's other instances keep their previous values.
type TemplateChange struct {
	Variables []ChangedVariable
	// Failure says why the task did not become healthy. It is empty while the change is in progress.
	Failure string `msg:",omitempty" json:",omitempty"`
}

// ChangedVariable names one write of a variable. ModifyIndex is 0 for a deletion.
type ChangedVariable struct {
	Namespace   string
	Path        string
	ModifyIndex uint64
}

// Paths lists the paths of the variables, separated by commas.
func (c *TemplateChange) Paths() string {
	paths := seq.Map(c.Variables, func(v ChangedVariable) string { return v.Path })
	return strings.Join(paths, ", ")
}

// Remedy tells an operator how to recover from a failed change. namespace is the job's.
func (c *TemplateChange) Remedy(namespace string) string {
	target := "PATH"
	if len(c.Variables) == 1 {
		target, namespace = c.Variables[0].Path, c.Variables[0].Namespace
	}
	if namespace != DefaultNamespace {
		target = "-namespace " + namespace + " " + target
	}
	return fmt.Sprintf("correct it with steppe var put, or go back with: steppe var revert %s", target)
}

// With returns a new change that covers both c's variables and the newly changed ones. c may be nil.
func (c *TemplateChange) With(changed []ChangedVariable) *TemplateChange {
	all := slices.Clone(changed)
	if c != nil {
		for _, old := range c.Variables {
			if !slices.ContainsFunc(changed, func(v ChangedVariable) bool { return v.Namespace == old.Namespace && v.Path == old.Path }) {
				all = append(all, old)
			}
		}
	}
	return &TemplateChange{Variables: all[:min(len(all), MaxChangedVariables)]}
}

// maxInheritance limits how many previous allocations TemplateChanges follows while looking for one that has reported its task states.
const maxInheritance = 8

// TemplateChanges returns, by task, the template updates after which the task has not become healthy yet, or nil. Until its
// node first reports, an allocation inherits its predecessor's, because it starts with the same values.
func (a *Allocation) TemplateChanges(find func(id string) *Allocation) map[string]*TemplateChange {
	for i := 0; i < maxInheritance && a != nil && len(a.TaskStates) == 0 && a.PreviousAllocation != ""; i++ {
		a = find(a.PreviousAllocation)
	}
	if a == nil {
		return nil
	}
	var changes map[string]*TemplateChange
	for name, t := range a.TaskStates {
		if t == nil || t.TemplateChange == nil {
			continue
		}
		seq.Put(&changes, name, t.TemplateChange)
	}
	return changes
}
