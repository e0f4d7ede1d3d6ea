//go:build linux

package upgrade

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/admin"
)

// An agent restarts after the last step of an upgrade, when nothing on its disk tells of that any more.
func TestSurveyWaitsForARestartingAgent(t *testing.T) {
	f := &fleet{choice: choice{dataDir: t.TempDir()}}
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "[]") })}
	defer server.Close()
	time.AfterFunc(100*time.Millisecond, func() {
		if l, err := admin.Listen(f.dataDir); err == nil {
			_ = server.Serve(l)
		}
	})
	if err := f.survey(t.Context(), nil, time.Second); err != nil {
		t.Errorf("got %v, want the survey to wait for the socket", err)
	}

	f = &fleet{choice: choice{dataDir: filepath.Join(t.TempDir(), "none")}}
	if err := f.survey(t.Context(), nil, time.Second); err == nil || !strings.Contains(err.Error(), "needs root on a server") {
		t.Errorf("got %v, want a refusal on a machine without an agent", err)
	}
}

func TestANameOfTwoMachinesIsRefused(t *testing.T) {
	f := &fleet{machines: []*machine{{Machine: admin.Machine{ID: "0a1b2c3d-lost", Name: "m2"}}, {Machine: admin.Machine{ID: "9f8e7d6c-new", Name: "m2"}}}}
	if err := f.checkNames([]string{"m2"}); err == nil || !strings.Contains(err.Error(), "0a1b2c3d, 9f8e7d6c") {
		t.Errorf("got %v, want a refusal with both IDs", err)
	}
	f.skip = []string{"0a1b2c3d"}
	if err, left := f.checkNames(f.skip), f.chosen(nil); err != nil || len(left) != 1 || left[0] != f.machines[1] {
		t.Errorf("got %v and %v, want only the new machine", err, left)
	}
}
