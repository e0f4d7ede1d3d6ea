// Package optional reads pointers that stand for values which may be absent.
package optional

// Value returns what p points to, or the zero value.
func Value[T any](p *T) (value T) {
	Assign(&value, p)
	return value
}

// Assign copies *given to *into, unless given is nil.
func Assign[T any](into, given *T) {
	if given != nil {
		*into = *given
	}
}
