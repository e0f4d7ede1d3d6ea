//go:build !windows

package variable

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/model"
)

func TestCommandEndsBeforeTheLockIsFree(t *testing.T) {
	for _, ttl := range []time.Duration{model.MinLockTTL, model.DefaultLockTTL, model.MaxLockTime} {
		for _, delay := range []time.Duration{0, model.DefaultLockDelay, model.MaxLockTime} {
			if stop, kill := limits(ttl, delay); stop <= ttl/2 || stop > ttl || kill <= stop || kill >= ttl+delay {
				t.Errorf("TTL %s, delay %s: stopped after %s, killed after %s", ttl, delay, stop, kill)
			}
		}
	}
}

// The command ignores SIGTERM and has a child. The output's pipe ends only when both are gone.
func TestLostLockEndsTheCommand(t *testing.T) {
	for want, status := range map[string]int{"has expired or was released": http.StatusConflict,
		"could not be renewed in time": http.StatusInternalServerError} {
		t.Run(want, func(t *testing.T) {
			t.Parallel()
			started := filepath.Join(t.TempDir(), "started")
			srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if _, err := os.Stat(started); err == nil {
					w.Header().Set(api.LockHeader, model.LockLost)
					w.WriteHeader(status)
				}
				fmt.Fprint(w, `{"Path":"p","Lock":{"ID":"id"}}`)
			}))
			defer srv.Close()
			output, out, err := os.Pipe()
			if err != nil {
				t.Fatal(err)
			}
			defer output.Close()
			var said bytes.Buffer
			script := "trap '' TERM; (sleep 60; echo survived) & touch '" + started + "'; wait"
			code := lockCommand.Run([]string{"-address", srv.URL, "-ttl=3s", "-delay=0s", "-shell=false", "p", "sh", "-c", script},
				strings.NewReader(""), out, &said)
			out.Close()
			if text, _ := io.ReadAll(output); code != 1 || len(text) > 0 || !strings.Contains(said.String(), want) {
				t.Errorf("exit %d, output %q: %s", code, text, &said)
			}
		})
	}
}
