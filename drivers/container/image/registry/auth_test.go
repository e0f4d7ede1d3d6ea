package registry

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/user"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
)

// guarded is a registry that wants the token "good" from the service at realm, "" meaning itself.
func guarded(t *testing.T, realm, scope string, issue http.HandlerFunc) *httptest.Server {
	return serve(t, func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == "/token":
			issue(w, r)
		case r.Header.Get("Authorization") == "Bearer good":
			fmt.Fprint(w, "{}")
		default:
			at := realm
			if at == "" {
				at = "http://" + r.Host
			}
			w.Header().Set("WWW-Authenticate", fmt.Sprintf(`Bearer realm="%s/token",service="a, b",scope=%q`, at, scope))
			w.WriteHeader(http.StatusUnauthorized)
		}
	})
}

func TestRedirectToAnotherRegistry(t *testing.T) {
	other := guarded(t, "", "", func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "" {
			t.Error("the password went to the other host's token service")
		}
		fmt.Fprint(w, `{"token": "good"}`)
	})
	moved := serve(t, func(w http.ResponseWriter, r *http.Request) {
		http.Redirect(w, r, other.URL+r.URL.Path, http.StatusTemporaryRedirect)
	})
	c := client(t, moved, Options{Plain: true, Credentials: Password("ann", "secret", "the job")}, TransportOptions{})
	if _, err := c.Manifest(t.Context(), "1"); err != nil {
		t.Error(err)
	}
}

// TestTokenService: it may be at another port of a private address, as GitLab's is, and is asked
// for the scope of the challenge, which a proxy may have renamed.
func TestTokenService(t *testing.T) {
	service := serve(t, func(w http.ResponseWriter, r *http.Request) {
		name, password, _ := r.BasicAuth()
		query := r.URL.Query()
		if name != "ann" || password != "secret" || query.Get("scope") != "repository:proxy/web:pull" || query.Get("service") != "a, b" {
			http.Error(w, "no", http.StatusUnauthorized)
			return
		}
		fmt.Fprint(w, `{"access_token": "good"}`)
	})
	s := guarded(t, service.URL, "repository:proxy/web:pull", nil)
	c := client(t, s, Options{Plain: true, Credentials: Password("ann", "secret", "the job")}, TransportOptions{})
	if _, err := c.Manifest(t.Context(), "1"); err != nil {
		t.Error(err)
	}
	c = client(t, s, Options{Plain: true, Credentials: Password("ann", "wrong", "the job")}, TransportOptions{})
	if _, err := c.Manifest(t.Context(), "1"); err == nil || !strings.Contains(err.Error(), "refuses the credentials of the job") {
		t.Errorf("a wrong password: %v", err)
	}
}

func TestTokenAnswerStaysOutOfErrors(t *testing.T) {
	s := guarded(t, "", "", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{"refresh_token": "secret"}`) })
	_, err := client(t, s, Options{Plain: true}, TransportOptions{}).Manifest(t.Context(), "1")
	if err == nil || strings.Contains(err.Error(), "secret") || !strings.Contains(err.Error(), "gives no token") {
		t.Errorf("got %v", err)
	}
}

func TestRateLimit(t *testing.T) {
	for name, c := range map[string]struct {
		retryAfter string
		impatient  bool
		want       int64
	}{
		"no time named":     {"", false, attempts},
		"an hour":           {"3600", false, 1},
		"a date":            {"Fri, 31 Dec 2100 23:59:59 GMT", false, 1},
		"the image is here": {"1", true, 1},
	} {
		t.Run(name, func(t *testing.T) {
			var asked atomic.Int64
			s := serve(t, func(w http.ResponseWriter, _ *http.Request) {
				asked.Add(1)
				w.Header().Set("Retry-After", c.retryAfter)
				w.WriteHeader(http.StatusTooManyRequests)
			})
			_, err := client(t, s, Options{Plain: true, Impatient: c.impatient}, TransportOptions{}).Digest(t.Context(), "1")
			if e, ok := errors.AsType[*Error](err); !ok || e.Kind != Limited || asked.Load() != c.want {
				t.Errorf("asked %d times, want %d: %v", asked.Load(), c.want, err)
			}
		})
	}
}

func TestCertsDir(t *testing.T) {
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "{}") }))
	s.TLS = &tls.Config{ClientAuth: tls.RequireAnyClientCert}
	s.StartTLS()
	t.Cleanup(s.Close)
	key, err := x509.MarshalPKCS8PrivateKey(s.TLS.Certificates[0].PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	certificate := &pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw}
	for name, block := range map[string]*pem.Block{"ca.crt": certificate, "client.cert": certificate, "client.key": {Type: "PRIVATE KEY", Bytes: key}} {
		if err := os.WriteFile(filepath.Join(dir, name), pem.EncodeToMemory(block), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := client(t, s, Options{}, TransportOptions{CertsDir: dir}).Manifest(t.Context(), "1"); err != nil {
		t.Error(err)
	}
}

// TestDefaultConfig: docker login counts in a systemd unit, which has no HOME.
func TestDefaultConfig(t *testing.T) {
	me, err := user.Current()
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ home, dockerConfig, want string }{
		{"", "", filepath.Join(me.HomeDir, ".docker/config.json")},
		{"/home/ann", "", "/home/ann/.docker/config.json"},
		{"/home/ann", "/etc/logins", "/etc/logins/config.json"},
	} {
		t.Setenv("HOME", c.home)
		t.Setenv("DOCKER_CONFIG", c.dockerConfig)
		if got := defaultConfig(); got != c.want {
			t.Errorf("HOME=%q DOCKER_CONFIG=%q: %s, want %s", c.home, c.dockerConfig, got, c.want)
		}
	}
}
