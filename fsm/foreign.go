package fsm

import "github.com/steppe-project/steppe/model"

//msgp:ignore ForeignError

// ForeignError is a refusal that names something of a namespace which the caller may be unable to read. The state machine does not
// know the caller, so it gives both wordings.
type ForeignError struct {
	// Full names it.
	Full      *model.Error
	Namespace string
	// Public says the same without the names.
	Public string
}

// Error implements error.
func (e *ForeignError) Error() string { return e.Full.Message }

// Unwrap returns the error with the code.
func (e *ForeignError) Unwrap() error { return e.Full }

func foreignConflict(namespace, public, format string, args ...any) error {
	return &ForeignError{Full: model.Errorf(model.CodeConflict, format, args...), Namespace: namespace, Public: public}
}
