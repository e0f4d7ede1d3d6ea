package msg

import "github.com/steppe-project/steppe/agent/rpc"

// KeyringRequest reads the cluster keys of agents, or changes them.
type KeyringRequest struct {
	WriteOptions
	// Op is install, use or remove; "" only reads.
	Op  string
	Key []byte
	// Force allows switching to a key that not all agents have.
	Force bool
	// Within restricts the request to the region that receives it.
	Within bool
}

// KeyringMember is the keyring of one agent after the request.
type KeyringMember struct {
	Name string // "<name>.<region>"
	// Keys are the agent's gossip keys. It encrypts with the first.
	Keys [][]byte
	// Err is why the agent did not do what was asked; "" when it did.
	Err string
	// Down is set if gossip considers the agent failed, in which case it was not asked.
	Down bool
	// Server tells whether it is a server.
	Server bool
}

// KeyringResponse has an entry for every agent.
type KeyringResponse struct{ Members []*KeyringMember }

// Cluster keys. AgentKeyring is answered by one agent for itself, Keyring by a
// server for all agents of all regions.
var (
	AgentKeyring = rpc.Method[KeyringRequest, KeyringResponse]{Name: "Agent.Keyring", Idempotent: true, Inside: true, Needs: rpc.ServerOnly}
	Keyring      = rpc.Method[KeyringRequest, KeyringResponse]{Name: "Operator.Keyring", Idempotent: true, Needs: rpc.Management.Audited()}
)
