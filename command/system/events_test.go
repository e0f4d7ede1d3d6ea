package system

import (
	"bytes"
	"context"
	"strings"
	"testing"
)

func TestOnlyAnInterruptEndsAStreamWell(t *testing.T) {
	ctx, interrupt := context.WithCancel(t.Context())
	if unlessInterrupted(ctx, nil) == nil {
		t.Error("a stream that the agent has ended counts as a success")
	}
	interrupt()
	if err := unlessInterrupted(ctx, ctx.Err()); err != nil {
		t.Error(err)
	}
}

func TestEmptyEventsAreLeftOut(t *testing.T) {
	var out bytes.Buffer
	if err := lines(&out, strings.NewReader("{}\n{\"Index\":1}\n\n{}\n{\"Index\":2}")); err != nil {
		t.Fatal(err)
	}
	if got := out.String(); got != "{\"Index\":1}\n{\"Index\":2}\n" {
		t.Errorf("%q", got)
	}
}
