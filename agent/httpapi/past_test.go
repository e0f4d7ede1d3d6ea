package httpapi

import (
	"context"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/model"
)

func TestNoRouteAnswersThePastWithThePresent(t *testing.T) {
	h := serverOn(t, func(srv *rpc.Server) {
		rpc.Handle(srv, msg.HistoryRead, func(context.Context, *msg.HistoryReadRequest) (*msg.HistoryReadResponse, error) {
			return nil, model.Errorf(model.CodeInvalid, "nothing is known")
		})
	})
	wildcard := regexp.MustCompile(`\{[^}$]*\}`)
	for _, r := range New(Config{}).Routes() {
		path := strings.TrimSuffix(wildcard.ReplaceAllString(r.Path, "0b9b2f0a-0000-4000-8000-000000000000"), "{$}")
		for method := range r.Methods {
			if resp, body := do(t, method, h.URL+path+"?at=2026-01-01T03:00:00Z", "{}"); resp.StatusCode < http.StatusBadRequest {
				t.Errorf("%s %s: %s %.100s", method, r.Path, resp.Status, body)
			}
		}
	}
}

func TestOlderAgentsAndServersAreNoticed(t *testing.T) {
	oldAgent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.Write([]byte("[]")) }))
	defer oldAgent.Close()
	oldServer := serverOn(t, func(srv *rpc.Server) {
		rpc.Handle(srv, msg.JobList, func(context.Context, *msg.JobListRequest) (*msg.JobListResponse, error) {
			return &msg.JobListResponse{}, nil
		})
	})
	for _, address := range []string{oldAgent.URL, oldServer.URL} {
		c, err := api.New(api.Config{Address: address})
		if err != nil {
			t.Fatal(err)
		}
		if _, _, err := c.Jobs().List(t.Context(), &api.Query{At: time.Unix(1_700_000_000, 0)}); err == nil || !strings.Contains(err.Error(), "upgrade") {
			t.Errorf("got %v, want the advice to upgrade", err)
		}
	}
}
