package httpapi

import (
	"context"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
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
