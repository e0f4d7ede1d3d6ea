//go:build steppe_faults

package operations

import (
	"context"
	"os"
	"time"

	"github.com/steppe-project/steppe/internal/wake"
)

// holdStep keeps the end of a step from being recorded while the file STEPPE_FAULTS_HOLD_STEP names it. So a test can interrupt
// an operation at that step, however quick it is.
func holdStep(ctx context.Context, step string) {
	for ctx.Err() == nil {
		held, err := os.ReadFile(os.Getenv("STEPPE_FAULTS_HOLD_STEP"))
		if err != nil || string(held) != step {
			return
		}
		wake.Sleep(ctx, 20*time.Millisecond)
	}
}
