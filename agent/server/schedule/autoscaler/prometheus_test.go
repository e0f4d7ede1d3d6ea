package autoscaler

import (
	"context"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func vector(values ...string) string {
	for i, v := range values {
		values[i] = fmt.Sprintf(`{"metric":{},"value":[1.5,%q]}`, v)
	}
	return `{"status":"success","data":{"resultType":"vector","result":[` + strings.Join(values, ",") + `]}}`
}

// ask returns the result of one query as text.
func ask(t *testing.T, cfg PrometheusConfig, query string) string {
	p := NewPrometheus(cfg)
	p.Want([]string{query})
	p.poll(t.Context(), []string{query})
	value, err := p.Result(query)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprint("value ", value)
}

func TestAnswersOfPrometheus(t *testing.T) {
	const query = `sum(queue{name="a&b=c"})`
	for _, c := range []struct {
		status     int
		body, want string
	}{
		{200, vector("12.5"), "value 12.5"},
		{200, `{"status":"success","data":{"resultType":"scalar","result":[1.5,"0"]}}`, "value 0"},
		{200, `{"warnings":["a store is down"],` + vector("1")[1:], "is partial"},
		{200, `{"warnings":["PromQL info: metric might not be a counter"],` + vector("1")[1:], "value 1"},
		{200, vector(), "no series"},
		{200, vector("1", "2", "3"), "returns 3 series"},
		{200, vector(make([]string, 100_000)...), "larger than 1 MiB"},
		{200, vector("NaN"), "returns NaN"},
		{200, vector("+Inf"), "returns +Inf"},
		{200, vector("-1"), "negative"},
		{200, `{"status":"success","data":{"resultType":"vector","result":[{"histogram":[1,{}]}]}}`, "no plain number"},
		{200, `{"status":"success","data":{"resultType":"matrix","result":[]}}`, "a matrix"},
		{200, `{"status":"success","data":{"resultType":"string","result":[1,"a"]}}`, `type "string"`},
		{200, `<html>`, "not one of Prometheus' query API"},
		{400, `{"status":"error","error":"parse error\n"}`, `refused: "parse error\n"`},
		{401, ``, "401 Unauthorized"},
		{307, ``, "307 Temporary Redirect"},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if _, password, _ := r.BasicAuth(); r.URL.Path != "/base/api/v1/query" || r.FormValue("query") != query || password != "secret" {
				t.Errorf("asked %s for %q with the password %q", r.URL, r.FormValue("query"), password)
			}
			w.Header().Set("Location", "/elsewhere")
			w.WriteHeader(c.status)
			_, _ = io.WriteString(w, c.body)
		}))
		if got := ask(t, PrometheusConfig{URL: "http://user:secret@" + server.Listener.Addr().String() + "/base/"}, query); !strings.Contains(got, c.want) {
			t.Errorf("%s, want %s", got, c.want)
		}
		server.Close()
	}
}

func TestCredentialsOfPrometheus(t *testing.T) {
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") == "Bearer secret" && r.Header.Get("X-Scope-OrgID") == "team" {
			_, _ = io.WriteString(w, vector("3"))
		}
	}))
	defer server.Close()
	dir := t.TempDir()
	cfg := PrometheusConfig{URL: server.URL, CAFile: filepath.Join(dir, "ca"), TokenFile: filepath.Join(dir, "token"),
		Headers: map[string]string{"X-Scope-OrgID": "team"}}
	for _, file := range []struct{ path, content, without string }{
		{cfg.TokenFile, "secret\n", "token_file"},
		{cfg.CAFile, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})), "ca_file"},
	} {
		if got := ask(t, cfg, "q"); !strings.Contains(got, file.without) {
			t.Errorf("without %s: %s", file.without, got)
		}
		if err := os.WriteFile(file.path, []byte(file.content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if got := ask(t, cfg, "q"); got != "value 3" {
		t.Error(got)
	}
	cfg.CAFile = ""
	if got := ask(t, cfg, "q"); !strings.Contains(got, "not trusted") || strings.Contains(got, "127.0.0.1") {
		t.Errorf("another authority: %s", got)
	}
}

func TestPrometheusHangs(t *testing.T) {
	asked := make(chan struct{}, 2)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body) // the server notices a closed connection only after the body
		asked <- struct{}{}
		<-r.Context().Done()
	}))
	defer server.Close()
	p := NewPrometheus(PrometheusConfig{URL: server.URL})
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() { p.Run(ctx); close(ended) }()
	p.Want([]string{"q"})
	<-asked
	if _, err := p.Result("q"); err == nil {
		t.Error("a result before the first answer")
	}
	cancel()
	<-ended

	if _, err := p.ask(t.Context(), &http.Client{Timeout: time.Millisecond}, http.Header{}, "q"); err == nil ||
		!strings.Contains(err.Error(), "has not answered") {
		t.Errorf("after the timeout: %v", err)
	}
	p.store("q", 1, nil)
	p.now = func() time.Time { return time.Now().Add(2 * resultLife) }
	if _, err := p.Result("q"); err == nil {
		t.Error("an old result counts")
	}
}
