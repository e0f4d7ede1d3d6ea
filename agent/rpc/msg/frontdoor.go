package msg

import (
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model/routing"
)

// DNS zones and the floating address.
var (
	DNSStatus     = rpc.Method[StatusRequest, DNSStatusResponse]{Name: "DNS.Status", Forward: rpc.Leader, Idempotent: true, Needs: operatorRead.Unaudited()}
	DNSConnect    = rpc.Method[ZoneRequest, WriteMeta]{Name: "DNS.Connect", Forward: rpc.Leader, Keyed: true, Needs: operatorWrite}
	DNSDisconnect = rpc.Method[NameRequest, WriteMeta]{Name: "DNS.Disconnect", Forward: rpc.Leader, Keyed: true, Needs: operatorWrite}

	StatusAddresses = rpc.Method[StatusRequest, AddressesResponse]{Name: "Status.Addresses", Idempotent: true, Needs: rpc.AnyToken}

	// IngressFloat asks the leader whether the node should hold the floating address.
	IngressFloat = rpc.Method[FloatReport, FloatOrder]{Name: "Ingress.Float", Forward: rpc.Leader, Idempotent: true, Inside: true, Needs: rpc.NodeOnly}
	// ClientFloatCheck fails with invalid if the node could not hold the address in Name, and with conflict if a machine has it.
	ClientFloatCheck = rpc.Method[NameRequest, Empty]{Name: "Client.FloatCheck", Idempotent: true, Inside: true, Needs: rpc.ServerOnly}
	// ClientKnock asks a node which TCP addresses answer it. It sends nothing on the connections.
	ClientKnock = rpc.Method[KnockRequest, KnockResponse]{Name: "Client.Knock", Idempotent: true, Inside: true, Needs: rpc.ServerOnly}
)

// ZoneRequest connects a zone. Its Secret is plain.
type ZoneRequest struct {
	WriteOptions
	Zone routing.Zone
}

// DNSStatusResponse has no secrets.
type DNSStatusResponse struct{ Status routing.DNSStatus }

// AddressesResponse says where the API can be reached.
type AddressesResponse struct{ Addresses routing.APIAddresses }

// FloatReport is a node's state with regard to the floating address.
type FloatReport struct {
	NodeProof
	Address string
	Holds   bool
	// Command is set if the node takes the address with a program of the user's.
	Command bool
	// Unable says why the node cannot hold the address now, and Problem why its last attempt to take it has failed.
	Unable, Problem string
	// Squatter is the hardware address of a machine that has the address, but whose ingress does not answer.
	Squatter string
}

// FloatOrder answers a FloatReport. With neither Take nor Release, the node keeps the address if it has it.
type FloatOrder struct {
	Take, Release bool
	// Gently lets requests finish before a release. Seize allows taking the address from the report's Squatter.
	Gently, Seize bool
	// Pause is added to the time until the next report.
	Pause time.Duration
}

// KnockTimeout is how long a node waits for a connection. It leaves time to send one lost packet again.
const KnockTimeout = 1500 * time.Millisecond

// KnockRequest has IP addresses with ports.
type KnockRequest struct{ Addresses []string }

// KnockResponse sorts the addresses that have answered.
type KnockResponse struct {
	Open, Refused []string
	Gateway       *Gateway // nil if the node has none, or cannot try it
}

// Gateway is the router of a node's default route.
type Gateway struct {
	Address string
	// Answers is about this ping, and HasAnswered about any since the agent started.
	Answers, HasAnswered bool
}
