package httpapi

import (
	"context"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strconv"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/model"
)

func TestCodeReachesTheClient(t *testing.T) {
	h := serverOn(t, func(srv *rpc.Server) {
		rpc.Handle(srv, msg.JobRegister, func(_ context.Context, r *msg.JobRegisterRequest) (*msg.JobRegisterResponse, error) {
			return nil, model.Errorf(model.Code(r.Job.ID), "no")
		})
	})
	c, err := api.New(api.Config{Address: h.URL})
	if err != nil {
		t.Fatal(err)
	}
	for _, code := range []model.Code{model.CodeInvalid, model.CodeNotFound, model.CodeConflict, model.CodeDenied, model.CodeUnavailable, model.CodeInternal} {
		if _, err := c.Jobs().Register(t.Context(), &model.Job{ID: string(code)}, nil); model.CodeOf(err) != code {
			t.Errorf("%s arrived as %s: %v", code, model.CodeOf(err), err)
		}
	}
}

// echoing is the API with handlers that answer their route and the names in its path.
func echoing(headers map[string]string) *Server {
	s := New(Config{Logger: slog.New(slog.DiscardHandler), Headers: headers})
	for _, r := range s.Routes() {
		for method := range r.Methods {
			r.Methods[method] = func(q *request) (any, error) {
				return r.Path + " " + q.r.PathValue("id") + " " + q.r.PathValue("tag"), nil
			}
		}
	}
	return s
}

func ask(s *Server, method, path string, header http.Header) *httptest.ResponseRecorder {
	w, r := httptest.NewRecorder(), httptest.NewRequest(method, "http://agent.test:4646"+path, nil)
	maps.Copy(r.Header, header)
	s.Handler().ServeHTTP(w, r)
	return w
}

func TestIDsInPaths(t *testing.T) {
	s := echoing(nil)
	for _, r := range s.Routes() {
		if !strings.Contains(r.Path, "/job/{") {
			continue
		}
		for _, written := range []string{"a", "a/dispatch-1-2", "a%2Fb/c", "a%2Fsummary", "summary", "a/plan/b", ".", "a//b", "a/../b", "a/", "%C3%BC/100%25"} {
			id, _ := url.PathUnescape(written)
			want := r.Path + " " + id + " "
			if strings.Contains(r.Path, "{tag}") {
				want += "release/1.0"
			}
			path := strings.NewReplacer("{id}", written, "{tag}", "release/1.0").Replace(r.Path)
			for method := range r.Methods {
				if w := ask(s, method, path, nil); w.Body.String() != strconv.Quote(want) {
					t.Errorf("%s %s: %d %s", method, path, w.Code, w.Body)
				}
			}
		}
	}
}

func TestReboundNameWritesNothing(t *testing.T) {
	srv := httptest.NewServer(echoing(map[string]string{"access-control-allow-origin": "http://trusted.test"}).Handler())
	defer srv.Close()
	for host, want := range map[string]int{
		"127.0.0.1:4646": 200, "[::1]:4646": 200, "localhost:4646": 200, "steppe.localhost": 200, "trusted.test": 200,
		"page.test:4646": 403, "localhost.page.test": 403,
	} {
		r, _ := http.NewRequest(http.MethodDelete, srv.URL+"/v1/job/a", nil)
		r.Host = host
		r.Header.Set("Origin", "http://"+host)
		resp, err := srv.Client().Do(r)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode != want {
			t.Errorf("%s: %s", host, resp.Status)
		}
	}
}

func TestForeignOrigin(t *testing.T) {
	for _, c := range []struct {
		origin, site, trusted string
		want                  int
	}{
		{"", "", "", 200},
		{"http://agent.test:4646", "", "", 200},
		{"https://proxy.test", "same-origin", "", 200},
		{"https://board.test", "cross-site", "https://board.test", 200},
		{"https://page.test", "cross-site", "https://board.test", 403},
		{"https://page.test", "", "*", 403},
		{"http://agent.test:8080", "", "", 403},
		{"null", "", "", 403},
		{"", "cross-site", "", 403},
	} {
		s := echoing(map[string]string{"access-control-allow-origin": c.trusted})
		for method, want := range map[string]int{"GET": 200, "PUT": c.want, "POST": c.want, "DELETE": c.want} {
			if w := ask(s, method, "/v1/job/a", http.Header{"Origin": {c.origin}, "Sec-Fetch-Site": {c.site}}); w.Code != want {
				t.Errorf("%s %+v: %d %s", method, c, w.Code, w.Body)
			}
		}
	}
	for _, path := range []string{"/v1/client/gc", "/v1/client/allocation/a/gc"} {
		if w := ask(New(Config{Logger: slog.New(slog.DiscardHandler)}), "GET", path, http.Header{"Sec-Fetch-Site": {"cross-site"}}); w.Code != 403 {
			t.Errorf("%s: %d", path, w.Code)
		}
	}
}

func TestReboundNameReadsNothing(t *testing.T) {
	const browser = "User-Agent=Mozilla/5.0 Accept-Language=en Connection=keep-alive"
	s := echoing(map[string]string{"access-control-allow-origin": "http://trusted.test"})
	s.cfg.Kubernetes = http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	for _, c := range []struct {
		name, listener, host, headers string
		want                          int
	}{
		{"a page", "127.0.0.1", "page.test:4646", browser, 403},
		{"a page in the LAN", "10.0.0.1", "page.test:4646", browser, 403},
		{"a page that poses as a program", "10.0.0.1", "page.test", "User-Agent=curl Accept-Language=", 403},
		{"a page that poses as a proxy", "10.0.0.1", "page.test", browser + " X-Forwarded-For=10.0.0.2 X-Forwarded-Proto=https", 403},
		{"a page's websocket", "10.0.0.1", "page.test", "Upgrade=websocket Origin=http://page.test", 403},
		{"a neighbour's name for loopback", "127.0.0.1", "page.local", browser, 403},
		{"the console by address", "10.0.0.1", "10.0.0.1:4646", browser, 200},
		{"the console by a private name", "10.0.0.1", "agent.internal:4646", browser, 200},
		{"the console by a trusted name", "10.0.0.1", "trusted.test", browser, 200},
		{"a program", "127.0.0.1", "agent.test", "User-Agent=Go-http-client/1.1", 200},
		{"PowerShell", "127.0.0.1", "agent.test", "User-Agent=Mozilla/5.0,PowerShell/7", 200},
		{"a proxy with TLS, steppe ui or Node.js", "127.0.0.1", "agent.test", browser + " Sec-Fetch-Mode=cors", 200},
		{"a proxy without TLS", "127.0.0.1", "agent.test", browser + " Connection=close X-Forwarded-For=10.0.0.2", 200},
	} {
		for _, path := range []string{"/v1/job/a", "/api/v1/secrets"} {
			ctx := context.WithValue(t.Context(), http.LocalAddrContextKey, &net.TCPAddr{IP: net.ParseIP(c.listener)})
			r, w := httptest.NewRequestWithContext(ctx, http.MethodGet, "http://"+c.host+path, nil), httptest.NewRecorder()
			for header := range strings.FieldsSeq(c.headers) {
				name, value, _ := strings.Cut(header, "=")
				r.Header.Set(name, value)
			}
			s.Handler().ServeHTTP(w, r)
			if w.Code != c.want {
				t.Errorf("%s, %s: status %d, want %d", c.name, path, w.Code, c.want)
			}
		}
	}
}
