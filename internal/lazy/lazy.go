// Package lazy defers work that would otherwise slow the start of every process.
package lazy

import (
	"regexp"
	"sync"
)

// Regexp is regexp.MustCompile for package variables: the result compiles the expression when it is first called.
func Regexp(expr string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(expr) })
}

// Value returns a function that computes a constant at its first call.
func Value[T any](compute func() T) func() T { return sync.OnceValue(compute) }
