package agent

import (
	"context"
	"io"
	"path/filepath"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/config"
	"github.com/steppe-project/steppe/agent/logs"
	"github.com/steppe-project/steppe/agent/rpc/port"
)

// steppe join may readmit an agent after it has read its certificate, and before it watches the file.
func TestCertificateWrittenDuringTheStartIsRead(t *testing.T) {
	cfg := config.Default()
	cfg.DataDir = filepath.Join(t.TempDir(), "data")
	cfg.BindAddr = "127.0.0.1"
	cfg.Ports = &config.Ports{WAN: -1}
	cfg.Server.Enabled = true
	cfg.Encrypt = "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY="
	a := must(New(cfg, must(logs.New(cfg, io.Discard))))
	must(0, a.cert.Dir.Found(a.cert.Identity(), port.StageOwn))

	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- a.Run(ctx) }()
	for deadline := time.Now().Add(30 * time.Second); a.cert.Own.Load() == nil && time.Now().Before(deadline); {
		time.Sleep(10 * time.Millisecond)
	}
	cancel()
	must(0, <-done)
	if a.cert.Own.Load() == nil {
		t.Error("the agent has not read its new certificate")
	}
}
