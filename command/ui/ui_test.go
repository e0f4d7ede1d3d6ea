package ui

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/gorilla/websocket"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
)

const realToken = "the-real-token"

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// session is steppe ui in front of a fake agent.
type session struct {
	t       *testing.T
	enter   io.Writer
	printed *bufio.Scanner
	address *url.URL
	down    atomic.Bool
	calls   atomic.Int32 // to the agent's API
}

func (s *session) agent(w http.ResponseWriter, r *http.Request) {
	if s.down.Load() {
		panic(http.ErrAbortHandler)
	}
	if strings.HasPrefix(r.URL.Path, "/v1/") {
		s.calls.Add(1)
	}
	if r.Header.Get("X-Nomad-Token") != realToken || r.Header.Get("Origin") != "" {
		s.t.Errorf("the agent gets %v", r.Header)
	}
	w.Header().Set("Access-Control-Allow-Origin", "*")
	switch r.URL.Path {
	case "/v1/acl/permissions":
		fmt.Fprint(w, `{"Management":true}`)
	case "/v1/app/shop/status":
		fmt.Fprint(w, `{"Name":"shop","Namespace":"team"}`)
	case "/v1/job/a/b":
		fmt.Fprint(w, `{"ID":"a/b","Namespace":"team"}`)
	case "/v1/acl/token/self":
		fmt.Fprintf(w, `{"SecretID":%q}`, realToken)
	case "/v1/event/stream":
		fmt.Fprintln(w, "{}")
		w.(http.Flusher).Flush()
		<-r.Context().Done()
	case "/v1/exec":
		c := must(new(websocket.Upgrader).Upgrade(w, r, nil))
		defer c.Close()
		kind, data, _ := c.ReadMessage()
		_ = c.WriteMessage(kind, append(data, r.URL.RawQuery...))
		_ = c.WriteMessage(websocket.CloseMessage, websocket.FormatCloseMessage(websocket.CloseNormalClosure, "done"))
	default:
		fmt.Fprint(w, r.URL.RequestURI())
	}
}

func start(t *testing.T, args ...string) *session {
	s := &session{t: t}
	agent := httptest.NewTLSServer(http.HandlerFunc(s.agent))
	in, enter := io.Pipe()
	printed, out := io.Pipe()
	s.enter, s.printed = enter, bufio.NewScanner(printed)
	o := &base.IO{In: in, Out: out, Err: io.Discard,
		Client: must(api.New(api.Config{Address: agent.URL, Token: realToken, TLS: api.TLSConfig{SkipVerify: true}}))}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() {
		defer out.Close()
		done <- (&ui{showURL: true}).Run(ctx, o, args)
	}()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
		_ = enter.Close()
		agent.Close()
	})
	s.readAddress()
	return s
}

func (s *session) readAddress() {
	if !s.printed.Scan() {
		s.t.Fatal("no address is printed")
	}
	s.address = must(url.Parse(s.printed.Text()))
}

func (s *session) open(request, body string, header ...string) *http.Response {
	method, path, _ := strings.Cut(request, " ")
	r := must(http.NewRequest(method, "http://"+s.address.Host+path, strings.NewReader(body)))
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	r.Host = r.Header.Get("Host")
	return must(http.DefaultClient.Do(r))
}

func (s *session) want(status int, request, body string, header ...string) string {
	s.t.Helper()
	resp := s.open(request, body, header...)
	defer resp.Body.Close()
	text := string(must(io.ReadAll(resp.Body)))
	if resp.StatusCode != status || strings.Contains(text, realToken) || resp.Header.Get("Access-Control-Allow-Origin") != "" {
		s.t.Errorf("%s with %q: %d, %v, %s", request, header, resp.StatusCode, resp.Header, text)
	}
	return text
}

func (s *session) logIn(status int) string {
	s.t.Helper()
	var out struct{ Token struct{ SecretID string } }
	_ = json.Unmarshal([]byte(s.want(status, "PUT "+exchangePath, `{"OneTimeSecretID":"`+s.address.Query().Get("ott")+`"}`)), &out)
	return out.Token.SecretID
}

func TestOnlyTheOwnBrowserUsesThePort(t *testing.T) {
	s := start(t)
	s.want(403, "PUT "+exchangePath, `{"OneTimeSecretID":"guess"}`)
	secret := s.logIn(200)
	s.logIn(403)
	s.want(403, "PUT "+exchangePath, `{}`)

	before := s.calls.Load()
	for _, request := range []string{"GET /v1/jobs", "GET /debug/pprof/", "GET /ui/../v1/jobs", "GET /ui/%2e%2e/v1/jobs", "PUT /ui/", "GET /uix"} {
		s.want(403, request, "")
		s.want(403, request, "", "X-Nomad-Token", realToken)
	}
	for _, header := range [][2]string{{"Host", "rebound.example:80"}, {"Origin", "http://127.0.0.1:1"}, {"Origin", "null"}, {"Sec-Fetch-Site", "same-site"}} {
		s.want(403, "GET /v1/jobs", "", "X-Nomad-Token", secret, header[0], header[1])
		s.want(403, "GET /ui/", "", header[0], header[1])
	}
	s.want(403, "PUT "+oneTimePath, "", "X-Nomad-Token", secret)
	if s.calls.Load() != before {
		t.Error("a refused request has reached the agent")
	}

	s.want(200, "GET /docs/", "", "Sec-Fetch-Site", "cross-site", "Sec-Fetch-Dest", "document")
	s.want(200, "GET /v1/acl/token/self", "", "X-Nomad-Token", secret)
	const forwarded = "localhost:9" // by ssh
	if got := s.want(200, "PUT /v1/job/a%2Fc?x=1", "", "X-Nomad-Token", secret, "Host", forwarded, "Origin", "http://"+forwarded); got != "/v1/job/a%2Fc?x=1" {
		t.Errorf("the agent gets %s", got)
	}
	fmt.Fprintln(s.enter)
	s.readAddress()
	s.logIn(200)
}

func TestPageOfApp(t *testing.T) {
	if got := start(t, "shop").address.Path; got != "/ui/apps/shop@team" {
		t.Errorf("the page is %s", got)
	}
}

func TestStreamsAndOutages(t *testing.T) {
	s := start(t, "a/b")
	if got := s.address.EscapedPath(); got != "/ui/jobs/a%2Fb@team" {
		t.Errorf("the page is %s", got)
	}
	secret := s.logIn(200)
	stream := s.open("GET /v1/event/stream", "", "X-Nomad-Token", secret)
	defer stream.Body.Close()
	if line := must(bufio.NewReader(stream.Body).ReadString('\n')); line != "{}\n" {
		t.Errorf("the stream begins with %q", line)
	}
	s.down.Store(true)
	resp := s.open("GET /v1/jobs", "", "X-Nomad-Token", secret)
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusBadGateway || resp.Header.Get(api.CodeHeader) != "unavailable" {
		t.Errorf("without an agent: %d, %v", resp.StatusCode, resp.Header)
	}
	s.down.Store(false)
	s.want(200, "GET /v1/jobs", "", "X-Nomad-Token", secret)
}

func TestWebsockets(t *testing.T) {
	s := start(t)
	for secret, want := range map[string]string{s.logIn(200): "lstty=true", "guess": `"code":"denied"`} {
		c, _, err := websocket.DefaultDialer.Dial("ws://"+s.address.Host+"/v1/exec?tty=true&ws_handshake=true", nil)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		must(0, c.WriteJSON(handshake{1, secret}))
		must(0, c.WriteMessage(websocket.TextMessage, []byte("ls")))
		_, answer, _ := c.ReadMessage()
		_, _, end := c.ReadMessage()
		if !strings.Contains(string(answer), want) || websocket.IsCloseError(end, websocket.CloseNormalClosure) == (secret == "guess") {
			t.Errorf("with %s: %s, then %v", secret, answer, end)
		}
	}
}
