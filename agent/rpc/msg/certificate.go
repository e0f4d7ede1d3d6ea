package msg

import (
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/routing"
)

// MaxIngressSecrets limits the secrets of one IngressSecretsRequest.
const MaxIngressSecrets = 64

// The secrets of the ingress.
var (
	// IngressSecrets gives a node the secrets that the catalogue lists only by version. Any server answers, even without a leader.
	IngressSecrets = rpc.Method[IngressSecretsRequest, IngressSecretsResponse]{Name: "Ingress.Secrets", Idempotent: true, Inside: true, Needs: rpc.NodeOnly}
	// CertificateRetry skips the backoff after a failed certificate order. The request's Name is a host of its namespace.
	CertificateRetry = rpc.Method[NameRequest, WriteMeta]{Name: "Ingress.Retry", Forward: rpc.Leader, Keyed: true, Needs: named(acl.SubmitJob)}
)

// IngressSecretsRequest names certificates by their host, and variables with users by their routing.Key.
type IngressSecretsRequest struct {
	NodeProof
	Hosts     []string
	Variables []string
}

// IngressSecretsResponse has the secrets that the server could decrypt, keyed by the names in the request.
type IngressSecretsResponse struct {
	KeyPairs map[string]*routing.KeyPair
	Users    map[string]*routing.Users
}
