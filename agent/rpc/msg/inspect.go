package msg

import (
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/images"
)

// ImageInspect returns the ports and volumes that an image declares, to callers that may run the image. A server picks the
// nodes, and asks them with ClientImageInspect.
var (
	ImageInspect = rpc.Method[ImageInspectRequest, ImagesResponse]{Name: "Image.Inspect",
		Idempotent: true, Needs: named(acl.SubmitJob).Audited().Undoable()}
	ClientImageInspect = rpc.Method[ImageInspectRequest, ImagesResponse]{Name: "Client.ImageInspect", Idempotent: true, Inside: true, Needs: rpc.ServerOnly}
)

// ImageInspectRequest asks about an image, as a job in the request's namespace would see it. The response is empty if no node
// has a copy that this namespace may use.
type ImageInspectRequest struct {
	WriteOptions
	Ref string
	// Pull lets a node pull the image if no node has it.
	Pull bool
	// Fresh, with Pull, asks the registry even if a node has the tag.
	Fresh bool `msg:",omitempty" json:"-"`
	// Trust makes a pull fail for an image that does not meet it.
	Trust *images.Trust `msg:",omitempty" json:"-"`
	// NodeID, NamespaceIndex and Login are set by the server.
	NodeID         string
	NamespaceIndex uint64         `msg:",omitempty" json:"-"`
	Login          *RegistryLogin `msg:",omitempty" json:"-"`
}
