package cluster

import (
	"context"
	"errors"
	"time"

	"github.com/google/uuid"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/model/join"
)

// pollEvery is the interval for polling an agent that is starting or changing its settings.
const pollEvery = 50 * time.Millisecond

// isOperator returns nil if access control is on and the client has a management token.
func isOperator(ctx context.Context, c *api.Client) error {
	var self struct{ Type, AccessorID string }
	_, err := c.Get(ctx, "/v1/acl/token/self", nil, &self)
	if err == nil && (self.Type != "management" || uuid.Validate(self.AccessorID) != nil) {
		return errors.New("access control does not know the bootstrap token")
	}
	return err
}

// welcome holds the address, credentials and join tokens that are printed for the operator of a new secure
// cluster.
type welcome struct {
	address, caFile, token string
	joins                  []*join.Created
}

func (w *welcome) invite(ctx context.Context, c *api.Client) error {
	for _, role := range []string{join.Server, join.Client}[len(w.joins):] {
		t, err := c.Cluster().CreateJoinToken(ctx, join.Options{Role: role})
		if err != nil {
			return err
		}
		w.joins = append(w.joins, t)
	}
	return nil
}

func (w *welcome) print(o *base.IO) {
	o.Print("\nFor other machines and tools:\n\n  export NOMAD_ADDR=%s", hint.Word(w.address))
	if w.caFile != "" {
		o.Print("  export NOMAD_CACERT=%s", hint.Word(w.caFile))
	}
	if w.token != "" {
		o.Print("  export NOMAD_TOKEN=%s\n\nThis is the bootstrap token, a management token.\n"+
			"It may do everything and is shown only now: keep it safe.", w.token)
	}
	for _, t := range w.joins {
		o.Print("\nTo add a %s, run there as root within %.0f hours:\n\n  %s", t.Role, join.DefaultTTL.Hours(), joinLine(t))
	}
}
