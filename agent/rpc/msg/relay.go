package msg

import "github.com/steppe-project/steppe/agent/rpc"

// KubernetesRelay carries one HTTP request for the Kubernetes API from a client agent to a server. That API checks
// the call's credential as if the request had come to the server's own port.
var KubernetesRelay = rpc.StreamMethod[RelayData, RelayData]{Name: "Kubernetes.Relay", Inside: true, Needs: rpc.Public}

// RelayData is a piece of an HTTP/1.1 connection. The caller's first one has the whole request.
type RelayData struct {
	Data []byte
}
