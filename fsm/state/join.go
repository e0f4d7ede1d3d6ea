package state

import (
	"iter"

	"github.com/steppe-project/steppe/model/join"
)

// The tables for joining a cluster.
const (
	TableJoinTokens Table = "join_tokens"
	TableJoined     Table = "joined_agents"
)

var (
	joinTokenSchema = declare(keyed(TableJoinTokens, 45, func(t *join.Token) string { return t.Digest }))
	joinedSchema    = declare(keyed(TableJoined, 46, func(a *join.Agent) string { return a.ID }))
)

// JoinToken returns the token with this digest, or nil.
func (s *Snapshot) JoinToken(digest string) *join.Token { return joinTokenSchema.get(s, digest) }

// JoinTokens yields the tokens.
func (s *Snapshot) JoinTokens() iter.Seq[*join.Token] { return joinTokenSchema.all(s) }

// Joined returns the record of an agent that joined with a join token, or nil.
func (s *Snapshot) Joined(id string) *join.Agent { return joinedSchema.get(s, id) }

// AllJoined yields the agents that joined with a join token.
func (s *Snapshot) AllJoined() iter.Seq[*join.Agent] { return joinedSchema.all(s) }
