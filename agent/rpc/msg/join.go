package msg

import (
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model/join"
)

// Methods for joining the cluster, and for its own certificate authority.
var (
	JoinTokenCreate   = rpc.Method[JoinTokenRequest, join.Created]{Name: "Join.CreateToken", Needs: rpc.Management, Forward: rpc.Leader}
	JoinTokenWithdraw = rpc.Method[JoinIDRequest, JoinListResponse]{Name: "Join.WithdrawToken", Needs: rpc.Management, Forward: rpc.Leader, Idempotent: true}
	JoinRevoke        = rpc.Method[JoinIDRequest, JoinListResponse]{Name: "Join.Revoke", Needs: rpc.Management, Forward: rpc.Leader, Idempotent: true}
	JoinList          = rpc.Method[JoinIDRequest, JoinListResponse]{Name: "Join.List", Needs: rpc.Management.Unaudited(), Forward: rpc.Leader, Idempotent: true}
	Secure            = rpc.Method[SecureRequest, join.Secured]{Name: "Operator.Secure", Needs: rpc.Management, Forward: rpc.Leader, Idempotent: true}
	JoinAdmit         = rpc.Method[JoinAdmitRequest, JoinListResponse]{Name: "Join.Admit",
		Needs: rpc.ServerOnly, Forward: rpc.Leader, Idempotent: true, Inside: true}
	NodeReplace = rpc.Method[NodeReplaceRequest, join.Returned]{Name: "Join.ReplaceNode",
		Needs: rpc.ServerOnly, Forward: rpc.Leader, Idempotent: true, Inside: true}
	AgentTrust = rpc.Method[TrustRequest, TrustResponse]{Name: "Agent.Trust", Needs: rpc.ServerOnly, Idempotent: true, Inside: true}

	ClientCertificate = rpc.Method[NodeStatsRequest, CertificateResponse]{Name: "Client.Certificate", Needs: nodeRead}
	ClientRenew       = rpc.Method[NodeStatsRequest, Empty]{Name: "Client.RenewCertificate", Needs: nodeWrite.Audited()}
)

// CertificateResponse describes a node's certificate. Its JSON field names are those of a JWT's claims.
type CertificateResponse struct {
	Issuer    string   `json:"iss"`
	Subject   string   `json:"sub"`
	Serial    string   `json:"jti"`
	NotBefore int64    `json:"nbf"` // unix seconds
	NotAfter  int64    `json:"exp"`
	NodeID    string   `json:"nomad_node_id"`
	Region    string   `json:"region"`
	Role      string   `json:"role"`
	Hosts     []string `json:"hosts"`
}

// JoinTokenRequest makes a join token.
type JoinTokenRequest struct {
	WriteOptions
	Token join.Options
}

// JoinIDRequest names a token or an agent by the beginning of its id.
type JoinIDRequest struct {
	WriteOptions
	ID string
}

// JoinListResponse carries the join tokens and joined agents that the request listed or changed.
type JoinListResponse struct {
	Tokens []*join.Token
	Agents []*join.Agent
	// Returned confirms that the leader has handled JoinAdmitRequest.Return, with which a rejoining machine claims its former identity.
	Returned bool
}

// JoinAdmitRequest redeems a join token for an agent.
type JoinAdmitRequest struct {
	Digest string
	Agent  join.Agent
	Return *join.Return
}

// NodeReplaceRequest is for a machine that has rejoined under a new agent ID. It transfers the volumes of the machine's old
// nodes to the new one.
type NodeReplaceRequest struct {
	AgentID string
	From    string // the IP address that it joined from
	Return  join.Return
}

// SecureRequest migrates a running cluster to its own certificate authority.
type SecureRequest struct {
	WriteOptions
	// Prepare only hands out certificates, and leaves the existing credentials working.
	Prepare bool
}

// TrustRequest advances an agent to the given stage (port.Stage) of the migration from the shared key to the cluster's own CA.
// Stage 0 only reads the current stage. An agent without a certificate requests one from Server, using Token. A server that is
// sent no token creates the CA.
type TrustRequest struct {
	Stage         int
	Token, Server string
	// Redial makes the agent open new connections for further calls. Calls in flight keep the old ones.
	Redial bool
}

// TrustResponse describes the certificates that an agent trusts.
type TrustResponse struct {
	Stage     int
	Authority []byte // the CA certificate
	// Files is true if the agent uses certificates from the operator's files. Plain is true if it uses no encryption.
	Files, Plain bool
}
