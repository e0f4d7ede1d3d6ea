package rpc

import "github.com/tinylib/msgp/msgp"

// Ping is answered by every Server. It shows that the agent is reachable and running.
var Ping = Method[Nothing, Nothing]{Name: "Agent.Ping", Idempotent: true, Needs: Public}

// Nothing is an empty message. Decoding skips any fields that a later version adds.
type Nothing struct{}

// MarshalMsg implements Message.
func (*Nothing) MarshalMsg(b []byte) ([]byte, error) { return msgp.AppendMapHeader(b, 0), nil }

// UnmarshalMsg implements Message.
func (*Nothing) UnmarshalMsg(b []byte) ([]byte, error) { return msgp.Skip(b) }
