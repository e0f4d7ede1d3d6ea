package access

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model/acl"
)

// The callback ignores another login's state, and the token is saved.
func TestLoginByBrowser(t *testing.T) {
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	t.Setenv("BROWSER", "true")
	var browser sync.WaitGroup
	defer browser.Wait()
	agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var l acl.Login
		_ = json.NewDecoder(r.Body).Decode(&l)
		switch r.URL.Path {
		case "/v1/acl/auth-methods":
			fmt.Fprint(w, `[{"Name": "ci", "Type": "JWT"}, {"Name": "sso", "Type": "OIDC", "Default": true}]`)
		case "/v1/acl/oidc/auth-url":
			browser.Go(func() {
				for _, query := range []string{"?state=other&code=bad", "?state=s&code=good"} {
					if resp, err := http.Get(l.RedirectURI + query); err == nil {
						resp.Body.Close()
					}
				}
			})
			fmt.Fprintf(w, `{"AuthURL": "http://%s/auth?state=s"}`, r.Host)
		case "/v1/acl/oidc/complete-auth":
			fmt.Fprintf(w, `{"SecretID": "%s-%s-%s"}`, l.AuthMethodName, l.State, l.Code)
		}
	}))
	defer agent.Close()
	free, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	free.Close()
	var out bytes.Buffer
	code := login.Run([]string{"-address", agent.URL, "-oidc-callback-addr", free.Addr().String()}, nil, &out, &out)
	if saved := (&base.IO{Err: &out}).WithSaved(api.Config{Address: agent.URL}).Token; code != 0 || saved != "sso-s-good" {
		t.Errorf("exit %d, saved %q: %s", code, saved, &out)
	}
}
