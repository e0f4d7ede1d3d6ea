// Package budget holds aliases for backward compatibility. New code uses package model.
package budget

import "github.com/steppe-project/steppe/model"

// Budget is [model.Budget].
type Budget = model.Budget

// Problem is [model.AttrProblem].
type Problem = model.AttrProblem
