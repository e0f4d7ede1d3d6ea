package logs

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/config"
)

// A reader of the log gets the lines of its level, with their attributes.
func TestMonitor(t *testing.T) {
	cfg := config.Default()
	cfg.LogLevel = "error"
	var out strings.Builder
	logs, err := New(cfg, &out)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	lines, err := logs.Monitor(ctx, "debug", false)
	if err != nil {
		t.Fatal(err)
	}
	log := logs.Logger().With("component", "x")
	log.Debug("seen by the reader only")
	if line := string(<-lines); !strings.Contains(line, "seen by the reader only") || !strings.Contains(line, "component=x") {
		t.Fatalf("line %q", line)
	}
	if out.Len() > 0 {
		t.Fatalf("the output got %q", out.String())
	}
	if _, err := logs.Monitor(ctx, "loud", false); err == nil {
		t.Fatal("an unknown level was taken")
	}
}
