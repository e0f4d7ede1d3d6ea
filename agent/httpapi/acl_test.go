package httpapi

import (
	"context"
	"net/http"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

func TestNoErrorReadsAsAccessControlBeingOff(t *testing.T) {
	for _, code := range []model.Code{
		model.CodeInvalid, model.CodeNotFound, model.CodeConflict, model.CodeDenied, model.CodeUnavailable, model.CodeInternal,
	} {
		h := serverOn(t, func(srv *rpc.Server) {
			rpc.Handle(srv, msg.ACLRead, func(context.Context, *msg.ACLQuery) (*msg.ACLRowsResponse, error) {
				return nil, model.Errorf(code, "unknown call")
			})
		})
		for _, path := range []string{"/v1/acl/policies", "/v1/acl/token/self"} {
			if resp, body := do(t, "GET", h.URL+path, ""); resp.StatusCode == http.StatusOK || strings.Contains(body, acl.Disabled) {
				t.Errorf("%s, after the code %q: %s %s", path, code, resp.Status, body)
			}
		}
	}
}
