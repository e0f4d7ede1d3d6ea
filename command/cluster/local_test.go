//go:build linux

package cluster

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/steppe-project/steppe/agent/admin"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model/rotation"
)

func TestInitWithoutRootIsRefused(t *testing.T) {
	t.Chdir(t.TempDir())
	if os.Geteuid() == 0 {
		const nobody = 65534
		if err := syscall.Seteuid(nobody); err != nil {
			t.Fatal(err)
		}
		defer syscall.Seteuid(0)
	}
	c := newInit()
	c.Flags(flag.NewFlagSet("init", flag.ContinueOnError))
	err := c.Run(t.Context(), &base.IO{}, nil)
	if text := fmt.Sprint(err); !strings.Contains(text, "sudo steppe init") || !strings.Contains(text, "steppe job init") {
		t.Errorf("got %v, want a refusal that names both commands", err)
	}
}

func TestAnInterruptedRepairSaysThatTheAgentIsStopped(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	var exit *base.Exit
	err := unfinished(ctx, fmt.Errorf("stop: %w", ctx.Err()))
	if !errors.As(err, &exit) || exit.Code != base.ExitInterrupt || !strings.Contains(exit.Text, "agent is stopped") {
		t.Errorf("after Ctrl-C: %v", err)
	}
	if err := unfinished(ctx, nil); err != nil {
		t.Errorf("a command that came to its end: %v", err)
	}
}

func TestATheftIsReportedFromALongDataDirectory(t *testing.T) {
	dir := filepath.Join(t.TempDir(), strings.Repeat("d", 120)) // too long for the address of a socket
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	l, err := admin.Listen(dir)
	if err != nil {
		t.Fatal(err)
	}
	agent := &httptest.Server{Listener: l, Config: &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"Problem": "heard"}`)
	})}}
	agent.Start()
	defer agent.Close()
	ask, err := theftCaller(t.Context(), dir)
	if err != nil {
		t.Fatal(err)
	}
	if s, err := ask(t.Context(), rotation.Theft{}); err != nil || s.Problem != "heard" {
		t.Errorf("got %+v, %v", s, err)
	}
}
