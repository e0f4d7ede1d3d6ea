package agent

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/agent/httpapi"
	"github.com/steppe-project/steppe/agent/kubeapi/relay"
	"github.com/steppe-project/steppe/agent/rpc"
)

// TestKubernetesRelay sends requests to a client's port, and sees what reaches a stand-in for a server's front.
func TestKubernetesRelay(t *testing.T) {
	t.Parallel()
	g, node := startWithNode(t)
	left := make(chan struct{})
	g.srv.front = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c, peer := rpc.CredentialOf(r.Context()), rpc.PeerOf(r.Context())
		if r.URL.Query().Has("large") { // more than the window
			fmt.Fprint(w, strings.Repeat("x", 3<<20))
		}
		host, _, _ := net.SplitHostPort(c.From)
		fmt.Fprintf(w, "%s %s %q by %q from %s as %q\n", r.Method, r.URL, must(io.ReadAll(r.Body)), c.Secret, host, peer.AgentID)
		if r.URL.Query().Has("watch") {
			w.(http.Flusher).Flush()
			<-r.Context().Done()
			close(left)
		}
	})
	l := must(net.Listen("tcp", "127.0.0.1:0"))
	ctx, stop := context.WithCancel(t.Context())
	stopped := make(chan error)
	api := httpapi.New(httpapi.Config{Kubernetes: relay.New(node, g.log), Guard: g.guard, Logger: g.log})
	go func() { stopped <- api.Run(ctx, l) }()
	ask := func(method, path, body, header string) string {
		r := must(http.NewRequestWithContext(t.Context(), method, "http://"+l.Addr().String()+path, strings.NewReader(body)))
		if name, value, ok := strings.Cut(header, ": "); ok {
			r.Header.Set(name, value)
		}
		resp := must(g.web.Do(r))
		t.Cleanup(func() { resp.Body.Close() })
		line, _ := bufio.NewReader(resp.Body).ReadString('\n')
		return fmt.Sprint(resp.StatusCode, " ", line)
	}
	for _, c := range []struct{ method, path, body, header, want string }{
		{"POST", "/apis/a%2Fb?x=1;2", "{}", "Authorization: Bearer s", `200 POST /apis/a%2Fb?x=1;2 "{}" by "s" from 127.0.0.1 as ""`},
		{"GET", "/version", "", "", `200 GET /version "" by "" from 127.0.0.1 as ""`},
		{"GET", "/api/v1/pods?watch=1", "", "X-Nomad-Token: s", `200 GET /api/v1/pods?watch=1 "" by "s"`},
		{"GET", "/apiary", "", "", "404"},
		{"DELETE", "/api/v1/pods", "", "Origin: http://example.org", `403 {"apiVersion":"v1","code":403,"kind":"Status"`},
		{"POST", "/api/v1/pods", strings.Repeat(" ", httpapi.MaxBodyBytes+1), "", `413 {"apiVersion":"v1","code":413,"kind":"Status"`},
	} {
		if got := ask(c.method, c.path, c.body, c.header); !strings.HasPrefix(got, c.want) {
			t.Errorf("%s %s: got %s, want %s", c.method, c.path, got, c.want)
		}
	}
	if got := ask("GET", "/api?large", "", ""); len(got) < 3<<20 {
		t.Errorf("got %d bytes of a large answer, want more than %d", len(got), 3<<20)
	}
	stop() // the watch is still open
	must(0, <-stopped)
	<-left
}
