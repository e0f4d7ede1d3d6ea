package msg

import (
	"bytes"
	"errors"
	"io"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/images"
)

// Methods for images that users have loaded into the cluster.
var (
	// ImageLoad uploads an image archive to a node, and records its images in the cluster's state. The leader acknowledges the
	// first message with an empty one. It fails with CodeUnavailable if the cluster or the node cannot store images yet.
	ImageLoad = rpc.StreamMethod[ImageLoadPart, ImagesResponse]{Name: "Image.Load", Forward: rpc.Leader, Needs: nodeWrite.Audited()}
	// ImageList and ImageRemove need the permission for nodes, except for the images that a namespace has built.
	ImageList   = rpc.Method[ImageListRequest, ImageListResponse]{Name: "Image.List", Forward: rpc.LeaderOrStale, Needs: rpc.HandlerDecides}
	ImageRemove = rpc.Method[ImageRemoveRequest, ImageRemoveResponse]{Name: "Image.Remove", Forward: rpc.Leader, Needs: rpc.HandlerDecides}

	// ImageCopy has a region take an image from another one, whose leader it asks with ImageOffered and ImageExport in the user's name.
	ImageCopy    = rpc.Method[ImageCopyRequest, BoolResponse]{Name: "Image.Copy", Forward: rpc.Leader, Idempotent: true, Needs: named(acl.SubmitJob)}
	ImageOffered = rpc.Method[ImageExportRequest, ImagesOffered]{Name: "Image.Offered", Forward: rpc.LeaderOrStale, Needs: named(acl.SubmitJob)}
	ImageExport  = rpc.StreamMethod[ImageExportRequest, ImagePart]{Name: "Image.Export", Forward: rpc.Leader, Needs: named(acl.SubmitJob).Undoable()}

	// ImageFetch asks a server to send a task's image to the task's node. The first progress report comes at once, and has the
	// digest. The stream fails with CodeNotFound if the image was not uploaded to the cluster.
	ImageFetch = rpc.StreamMethod[ImageFetchRequest, ImageFetchReport]{Name: "Image.Fetch", Inside: true, Needs: rpc.NodeOnly}
	// ImageRecorded tells a node whether the cluster has a record of a digest.
	ImageRecorded = rpc.Method[ImageRecordedRequest, BoolResponse]{
		Name: "Image.Recorded", Forward: rpc.Leader, Idempotent: true, Inside: true, Needs: rpc.NodeOnly.Unaudited(),
	}
)

// Calls from servers to the nodes that store the images uploaded to the cluster.
var (
	// ClientImageImport is like ClientImageLoad, but the node also keeps the image's blobs, so that they can be sent to other nodes.
	ClientImageImport  = rpc.StreamMethod[ImageLoadPart, ImagesImported]{Name: "Client.ImageImport", Inside: true, Needs: rpc.ServerOnly}
	ClientImageBlob    = rpc.StreamMethod[ImageBlobRequest, ImagePart]{Name: "Client.ImageBlob", Inside: true, Needs: rpc.ServerOnly}
	ClientImageReceive = rpc.StreamMethod[ImagePart, ImageWants]{Name: "Client.ImageReceive", Inside: true, Needs: rpc.ServerOnly}
	ClientImagesHeld   = rpc.Method[ImagesHeldRequest, ImagesHeldResponse]{Name: "Client.ImagesHeld", Idempotent: true, Inside: true, Needs: rpc.ServerOnly}
)

// ImageCopyRequest asks for the image that Name means in the namespace in the first region of From that has it. The answer says
// whether this region lacked it. With DryRun, nothing is copied.
type ImageCopyRequest struct {
	WriteOptions
	Name   string
	From   []string
	DryRun bool
}

// ImageExportRequest names an image as the jobs of the namespace do, and for ImageExport one of its blobs.
type ImageExportRequest struct {
	QueryOptions
	Name string
	Blob images.Blob
}

// ImagesOffered has the images of a name, which are several if architectures differ.
type ImagesOffered struct{ Images []*images.Image }

// ImageListRequest asks for the loaded images.
type ImageListRequest struct {
	QueryOptions
	// Brief allows an answer without the jobs that use each image. To find those means reading all versions of all jobs.
	Brief bool
}

// ImageListResponse lists the loaded images.
type ImageListResponse struct {
	QueryMeta
	Images []*images.Status
}

// ImageRemoveRequest removes one image name, or all names of a digest. Force deletes the image even if jobs still refer to it.
type ImageRemoveRequest struct {
	WriteOptions
	Name  string
	Force bool
}

// ImageRemoveResponse says what a removal did.
type ImageRemoveResponse struct {
	WriteMeta
	Removal images.Removal
}

// ImageFetchRequest asks for the image of a task. Name is the image's digest if that is already pinned, and otherwise its reference.
type ImageFetchRequest struct {
	NodeProof
	AllocID, Task, Name string
}

// ImageFetchReport is the progress of a fetch, in bytes.
type ImageFetchReport struct {
	Digest, Name string
	Done, Total  int64
}

// ImageRecordedRequest names an image of which a node has blobs.
type ImageRecordedRequest struct {
	NodeProof
	Digest string
}

// ImagesImported lists the images of an archive.
type ImagesImported struct{ Images []ImportedImage }

// ImportedImage is an image that a node has unpacked from an archive, and whose blobs it stores. Names lists only the names
// found in that archive.
type ImportedImage struct {
	Image Image
	Names []string
	Blobs []images.Blob
}

// ImageBlobRequest asks a node that stores an image for one of its blobs.
type ImageBlobRequest struct {
	// Digest is the key of the image's record.
	NodeID, Digest, Blob string
	// Uploader is set in place of Digest to ask for a blob that is in no image yet.
	Uploader *Uploader `msg:",omitempty"`
	// Shared is set in place of Digest to ask for a layer that the node has just pulled.
	Shared *LayerOrigin `msg:",omitempty"`
}

// ImageOffer begins a transfer to a node, which unpacks the image. With Hold it also keeps the blobs.
type ImageOffer struct {
	NodeID, Digest string
	Names          []string
	Blobs          []images.Blob
	Hold           bool
	// Namespace is set if only that namespace may use the image. NamespaceIndex is its CreateIndex.
	Namespace      string
	NamespaceIndex uint64
	// ID is that of the image's record, if it has one.
	ID string `msg:",omitempty"`
	// Packed has a holder keep the blobs without unpacking them. They may be no image, or one that never runs there.
	Packed bool `msg:",omitempty"`
}

// ImageWants answers an ImageOffer with the blobs to send, in this order.
type ImageWants struct{ Blobs []images.Blob }

// ImagePart is a piece of an image transfer. End marks the end of a blob. Again tells the receiver to discard the data so far,
// which is then resent from another source.
type ImagePart struct {
	Offer      *ImageOffer
	Data       []byte
	End, Again bool
}

// ImagesHeldRequest asks a node which images it stores blobs for. If Drop is set, the node first deletes that image's blobs.
// With SetStandby, Standby becomes the list of images that the node keeps ready in case it takes over a volume of which it has
// a standby copy.
type ImagesHeldRequest struct {
	NodeID     string
	Drop       string
	Standby    []string
	SetStandby bool
	// Repack names an image whose blobs the node should rebuild and store, if it has only the unpacked files. If IfDigest is
	// set, the image must have that digest.
	Repack, IfDigest string
	// Purge is the digest of an image whose unpacked files the node removes from its cache, unless a task uses them.
	Purge string
}

// ImagesHeldResponse has the number of blobs of each held image, by digest.
type ImagesHeldResponse struct {
	Blobs map[string]int
	// Repacked is the rebuilt image, if the request's Repack succeeded. FormerDigest is its previous digest.
	Repacked     *ImportedImage
	FormerDigest string
}

// ImagePartBytes is the size of the pieces in which blobs travel.
const ImagePartBytes = 256 << 10

// PartReader is an io.Reader over a stream of messages.
type PartReader struct {
	// Next returns the data of the next message, or io.EOF.
	Next func() ([]byte, error)
	rest []byte
}

// Read implements io.Reader.
func (p *PartReader) Read(into []byte) (int, error) {
	for len(p.rest) == 0 {
		data, err := p.Next()
		if errors.Is(err, io.EOF) {
			return 0, io.EOF
		}
		if err != nil {
			return 0, err
		}
		p.rest = data
	}
	n := copy(into, p.rest)
	p.rest = p.rest[n:]
	return n, nil
}

// ImagePartWriter is an io.Writer that sends each write as a message.
type ImagePartWriter func(*ImagePart) error

// Write implements io.Writer.
func (send ImagePartWriter) Write(data []byte) (int, error) {
	if err := send(&ImagePart{Data: bytes.Clone(data)}); err != nil { // clone: an in-process stream would keep the caller's buffer
		return 0, err
	}
	return len(data), nil
}
