// This file is the JSON of members of gossip, in the shape that clients of serf read.
//
// Example:
//
//	reply.Members = append(reply.Members, MemberOf(m))

package httpapi

import "github.com/steppe-project/steppe/agent/rpc/msg"

// Member is an agent in the shape that clients of serf read.
type Member struct {
	Name   string
	Addr   string
	Port   int
	Tags   map[string]string
	Status string
	ProtocolMin, ProtocolMax, ProtocolCur,
	DelegateMin, DelegateMax, DelegateCur uint8
}

// MemberOf is a member in the shape of the API.
func MemberOf(m *msg.Member) Member {
	return Member{
		Name: m.Name, Addr: m.Addr, Port: m.Port, Tags: m.Tags, Status: m.Status,
		ProtocolMin: 1, ProtocolMax: 5, ProtocolCur: 2, DelegateMin: 2, DelegateMax: 5, DelegateCur: 4,
	}
}
