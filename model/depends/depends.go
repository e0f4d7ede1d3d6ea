// Package depends holds aliases for backward compatibility. New code uses package model.
package depends

import "github.com/steppe-project/steppe/model"

// Dependency is [model.Dependency].
type Dependency = model.Dependency

// The conditions of a dependency.
const (
	Started   = model.ConditionStarted
	Healthy   = model.ConditionHealthy
	Completed = model.ConditionCompleted
)

// Conditions is [model.DependencyConditions].
func Conditions() []string { return model.DependencyConditions() }
