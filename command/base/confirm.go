package base

import (
	"context"
	"fmt"
	"strings"
)

// Confirm asks whether to go on, and returns an error unless the user agrees.
func (o *IO) Confirm(ctx context.Context) error {
	fmt.Fprint(o.Err, "Go on? [y/N] ")
	line, err := o.ReadLine(ctx)
	if err != nil {
		return err
	}
	if answer := strings.ToLower(strings.TrimSpace(line)); answer != "y" && answer != "yes" {
		return &Exit{Code: ExitError, Text: "Nothing was changed. In a script, give -yes."}
	}
	return nil
}
