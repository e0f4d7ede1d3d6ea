package agent

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/model"
)

func TestVariableLocks(t *testing.T) {
	t.Parallel()
	g, ctx := startGuarded(t, "acl { enabled = true }"), t.Context()
	token := func(name, capabilities string) string {
		return g.token(name, fmt.Sprintf("namespace \"default\" {\nvariables {\npath \"*\" { capabilities = [%s] }\n}\n}", capabilities)).SecretID
	}
	user, reader, writer := token("user", `"read", "write", "list", "destroy"`), token("reader", `"read"`), token("writer", `"write"`)
	vars := must(api.New(api.Config{Address: g.ends.HTTP.Advertise, Token: user})).Variables()
	g.putVariable("a", planted)
	g.want(403, reader, "PUT /v1/var/a?lock-acquire", "{}")
	for _, bad := range []string{`{"TTL":"1ms"}`, `{"TTL":"soon"}`, `{"LockDelay":"-1s"}`} {
		g.want(400, user, "PUT /v1/var/a?lock-acquire", `{"Lock":`+bad+`}`)
	}
	g.want(400, user, "PUT /v1/var/a?lock-acquire&lock-release", "{}")
	g.want(400, user, "PUT /v1/var/a", `{"Items":{"k":"v"},"Lock":{"TTL":"1h"}}`)

	held, _, err := vars.AcquireLock(ctx, &model.Variable{Path: "a", Lock: &model.VariableLock{TTL: "1h"}}, nil)
	if err != nil || held.Items["k"] != planted {
		t.Fatal(held, err)
	}
	id := held.Lock.ID
	says(t, g.want(200, rootSecret, "GET /v1/var/a", ""), id)
	for request, status := range map[string]int{
		"GET /v1/var/a": 200, "GET /v1/vars": 200, "GET /v1/var-history/a": 200,
		"PUT /v1/var/a": 409, "PUT /v1/var/a?lock-acquire": 409, "DELETE /v1/var/a": 409,
	} {
		if text := g.want(status, user, request, `{"Items":{"k":"v"}}`); strings.Contains(text, id) || !strings.Contains(text, "1h0m0s") {
			t.Errorf("%s must show the lock without its ID: %s", request, text)
		}
	}
	if text := g.want(409, writer, "PUT /v1/var/a?lock-renew", `{"Lock":{"ID":"other"}}`); strings.Contains(text, id) || strings.Contains(text, planted) {
		t.Errorf("a conflict shows too much: %s", text)
	}
	g.want(400, user, "PUT /v1/var/a?lock-release", "{}")
	g.want(400, user, "PUT /v1/var/a?lock-renew", fmt.Sprintf(`{"Lock":{"ID":%q,"TTL":"2h"}}`, id))
	g.want(409, user, "PUT /v1/var/a?lock-acquire", fmt.Sprintf(`{"Lock":{"ID":%q}}`, id))

	held.Items["k"] = "new"
	_, _, putErr := vars.Put(ctx, held, nil, nil)
	_, _, renewErr := vars.RenewLock(ctx, held, nil)
	_, _, releaseErr := vars.ReleaseLock(ctx, held, nil)
	if err := errors.Join(putErr, renewErr, releaseErr); err != nil {
		t.Fatal(err)
	}
	_, _, err = vars.Put(ctx, held, nil, nil)
	says(t, err, "has expired or was released")

	// The leader frees a lock that nobody renews.
	if text := g.want(200, writer, "PUT /v1/var/a?lock-acquire", `{"Lock":{"TTL":"1s","LockDelay":"1ms"}}`); strings.Contains(text, "Items") {
		t.Errorf("a token that cannot read got the items: %s", text)
	}
	await(t, "the lock to expire", func() bool {
		held, _, err = vars.AcquireLock(ctx, &model.Variable{Path: "a", Lock: &model.VariableLock{TTL: "1h"}}, nil)
		return err == nil
	})
	must(vars.DeleteLocked(ctx, held, nil))
	g.putVariable("a", "free")
}
