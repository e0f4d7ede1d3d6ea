package fsm

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/join"
)

// joinTokenRetention is how long an expired token is kept, so that it is refused as expired and not as unknown.
const joinTokenRetention = int64(7 * 24 * time.Hour)

// CreateJoinTokens adds tokens and forgets those that expired long ago. No value.
type CreateJoinTokens struct{ Tokens []join.Token }

func (c *CreateJoinTokens) apply(x *tx) (result, error) {
	for _, t := range slices.Collect(x.JoinTokens()) {
		if x.time-t.ExpireTime > joinTokenRetention {
			x.Delete(t)
		}
	}
	for _, t := range c.Tokens {
		x.Put(&t)
	}
	return nil, nil
}

// WithdrawJoinToken revokes a join token. It fails with not_found. No value.
type WithdrawJoinToken struct{ Digest string }

func (c *WithdrawJoinToken) apply(x *tx) (result, error) {
	t := x.JoinToken(c.Digest)
	if t == nil {
		return nil, model.Errorf(model.CodeNotFound, "join token not found")
	}
	next := *t
	next.Withdrawn = true
	x.Put(&next)
	return nil, nil
}

// JoinAgent redeems a join token and binds the agent's ID to its key. It can fail with the code denied, and returns no value.
type JoinAgent struct {
	Digest string
	Agent  join.Agent
	// Seated is true if a server already has the agent's ID.
	Seated bool
	// Proven is true if the agent has presented the secret of the existing node with its ID.
	Proven bool `msg:",omitempty"`
}

func (c *JoinAgent) apply(x *tx) (result, error) {
	t := x.JoinToken(c.Digest)
	a := c.Agent
	before := x.Joined(c.Agent.ID)
	if err := t.Admits(&a, before, x.time); err != nil {
		return nil, err
	}
	if before.Holds(a.Key) && before.TokenID == t.ID {
		return nil, nil
	}
	taken := c.Seated || before != nil || x.Node(a.ID) != nil
	entitled := t.AgentID != "" || before.Holds(a.Key) || c.Proven && (before == nil || !before.Revoked)
	if taken && !entitled {
		return nil, model.Errorf(model.CodeDenied, "the cluster knows an agent %s already: "+
			"run steppe reset on the machine and join again, or join with a token of steppe join-token create -agent %[1]s", a.ID)
	}
	used := *t
	used.Uses++
	a.Role = t.Role
	a.TokenID = t.ID
	a.Revoked = false
	a.JoinTime = x.time
	a.Node = t.Node
	if before != nil && t.Node == (join.Binding{}) {
		a.Node = before.Node // rejoining keeps the earlier binding
	}
	x.Put(&used)
	x.Put(&a)
	return nil, nil
}

// RevokeAgent revokes the certificates of a client, and takes it out of the network. No value.
type RevokeAgent struct {
	ID string
	// Server is the name of a server that is to stay out as well. It still has the cluster's keys, until a rotation.
	Server string `msg:",omitempty"`
}

func (c *RevokeAgent) apply(x *tx) (result, error) {
	if c.Server != "" {
		row := *cmp.Or(x.Joined(c.ID), &join.Agent{ID: c.ID, Name: c.Server, Role: join.Server}) // the founder has no row
		row.Revoked = true
		x.Put(&row)
		leaveMesh(x.Txn, c.ID)
	}
	x.revoke(c.ID)
	return nil, nil
}

func (x *tx) revoke(id string) {
	if a := x.Joined(id); a != nil && a.Role == join.Client {
		next := *a
		next.Revoked = true
		x.Put(&next)
		leaveMesh(x.Txn, id)
	}
}

// KeepTrust copies the running cluster's join tokens and joined agents into a state that is being restored, so
// that a snapshot cannot bring back a used token or a revoked certificate.
func KeepTrust(scratch *state.Store, ours *state.Snapshot) {
	x := scratch.Begin(scratch.Snapshot().Index())
	for t := range scratch.Snapshot().JoinTokens() {
		x.Delete(t)
	}
	putAll(x, ours.JoinTokens())
	putAll(x, ours.AllJoined())
	for a := range ours.AllJoined() {
		if a.Revoked {
			leaveMesh(x, a.ID)
		}
	}
	x.Publish()
}

func putAll[T any](x *state.Txn, rows iter.Seq[*T]) {
	for row := range rows {
		x.Put(row)
	}
}
