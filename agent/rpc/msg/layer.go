package msg

import (
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
)

// Methods with which nodes share the layers that they have just pulled.
var (
	// LayerTurn asks the leader where to get a layer. While the node has to wait, the leader sends a LayerSource with Wait now and
	// then. The node keeps the stream open while it downloads, and reports on it.
	LayerTurn = rpc.StreamMethod[LayerRequest, LayerSource]{Name: "Image.LayerTurn", Forward: rpc.Leader, Inside: true, Needs: rpc.NodeOnly.Unaudited()}
	// LayerRead has a server pass a layer on from the request's Peer.
	LayerRead = rpc.StreamMethod[LayerRequest, ImagePart]{Name: "Image.LayerRead", Inside: true, Needs: rpc.NodeOnly.Unaudited()}
)

const (
	// LayerKept is how long a node keeps a layer for its peers.
	LayerKept = 10 * time.Minute
	// LayerSilence is how long a node may take for the next megabyte of a layer before others stop waiting for it.
	LayerSilence = 10 * time.Second
)

// LayerOrigin says where a layer was pulled. Knowing a layer's digest proves nothing, because any manifest can name any digest. So a
// layer is shared only between pulls of the same origin.
type LayerOrigin struct {
	Repository string
	// Owner is the namespace whose job gave the credentials. It is empty if the pull needed none of a job.
	Owner string
}

// LayerRequest names a layer that a job needs on a node. Later messages of LayerTurn report progress, or the outcome.
type LayerRequest struct {
	NodeProof
	Namespace, JobID string
	Origin           LayerOrigin
	Blob             string
	Peer             string
	// Got says that the node has the layer, and PeerFailed that the peer did not deliver it.
	Got, PeerFailed bool
}

// LayerSource tells a node where to get a layer. If nothing is set, it pulls from the registry and keeps nothing.
type LayerSource struct {
	Wait bool
	// Peer is the ID of a node that has the layer.
	Peer string
	// First has the node pull from the registry, and keep the layer for others.
	First bool
}
