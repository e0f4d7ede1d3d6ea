package e2e

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"

	"github.com/rogpeppe/go-internal/testscript"
)

// cmdReceiver appends the bodies of requests to a file. It reads the password for each, so a script can change it.
func cmdReceiver(ts *testscript.TestScript, neg bool, args []string) {
	usage(ts, neg, args, 2, "receiver FILE PASSWORD_FILE")
	out, err := os.OpenFile(ts.MkAbs(args[0]), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	ts.Check(err)
	passwordFile := ts.MkAbs(args[1])
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		want, readErr := os.ReadFile(passwordFile)
		if _, password, _ := r.BasicAuth(); password != strings.TrimSpace(string(want)) {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		if _, err := io.Copy(out, r.Body); errors.Join(readErr, err) != nil {
			w.WriteHeader(http.StatusInternalServerError)
		}
	}))
	ts.Defer(func() {
		srv.Close()
		ts.Check(out.Close())
	})
	ts.Setenv("RECEIVER", srv.Listener.Addr().String())
}
