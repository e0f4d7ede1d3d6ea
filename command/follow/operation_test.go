package follow

import (
	"strings"
	"testing"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model/operation"
)

func TestOperationDoesNotRepeatThePlansWarnings(t *testing.T) {
	var said strings.Builder
	op := &operation.Operation{Status: operation.Done, Log: []string{"Restored.", "Warning: known", "Warning: new"}}
	err := Operation(t.Context(), &base.IO{Err: &said}, op, false, "known")
	if err != nil || said.String() != "Restored.\nWarning: new\n" {
		t.Errorf("got %q, %v", said.String(), err)
	}
}
