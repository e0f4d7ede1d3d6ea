//go:build !steppe_faults

package operations

import "context"

// holdStep does nothing in the released binary.
func holdStep(context.Context, string) {}
