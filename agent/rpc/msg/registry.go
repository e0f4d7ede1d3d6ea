package msg

import (
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model/acl"
)

// Methods behind the OCI distribution API. Reading needs the same permission as writing, because an image has its app's code, and
// whoever may submit jobs can read it by running it.
var (
	// RegistryUpload is one request of a blob's upload: a first message, and then those with data.
	RegistryUpload = rpc.StreamMethod[UploadPart, UploadStatus]{Name: "Registry.Upload", Forward: rpc.Leader, Needs: named(acl.SubmitJob).Unaudited()}
	RegistryPush   = rpc.Method[RegistryPushRequest, RegistryPushResponse]{
		Name: "Registry.Push", Forward: rpc.Leader, Idempotent: true, Needs: named(acl.SubmitJob),
	}
	RegistryDelete = rpc.Method[RegistryDeleteRequest, WriteMeta]{Name: "Registry.Delete", Forward: rpc.Leader, Needs: named(acl.SubmitJob)}

	RegistryManifest = registryRead[RegistryObject]("Registry.Manifest")
	RegistryBlob     = registryRead[RegistryObject]("Registry.Blob")
	// RegistryList has the repository's tags, or with a Reference the manifests that refer to that.
	RegistryList = registryRead[RegistryListResponse]("Registry.List")
	RegistryRead = rpc.StreamMethod[RegistryQuery, ImagePart]{Name: "Registry.Read", Forward: rpc.Leader, Needs: named(acl.SubmitJob).Unaudited()}
)

func registryRead[Out any](name string) rpc.Method[RegistryQuery, Out] {
	return rpc.Method[RegistryQuery, Out]{Name: name, Forward: rpc.Leader, Idempotent: true, Needs: named(acl.SubmitJob).Unaudited()}
}

// Calls from the leader to the node that takes a namespace's uploads.
var (
	ClientUpload   = rpc.StreamMethod[UploadPart, UploadStatus]{Name: "Client.Upload", Inside: true, Needs: rpc.ServerOnly}
	ClientUploaded = rpc.Method[UploadedRequest, UploadedResponse]{Name: "Client.Uploaded", Idempotent: true, Inside: true, Needs: rpc.ServerOnly}
)

// What a request does with an upload.
const (
	UploadAppend = "append"
	UploadAsk    = "ask"
	UploadCancel = "cancel"
)

// UploadPart is a message of an upload. Those after the first have only Data.
type UploadPart struct {
	WriteOptions
	Op string `msg:",omitempty"`
	// ID is empty to begin an upload.
	ID string `msg:",omitempty"`
	// Offset is where the data belongs, or -1 for the end. Digest finishes the upload.
	Offset int64  `msg:",omitempty"`
	Digest string `msg:",omitempty"`
	// Target is set by the leader.
	Target *UploadTarget `msg:",omitempty"`
	Data   []byte        `msg:",omitempty"`
}

// Uploader is the namespace that an upload belongs to, with its CreateIndex.
type Uploader struct {
	Namespace      string
	NamespaceIndex uint64
}

// UploadTarget names the node for an upload. Room limits the bytes of all that the namespace has uploaded to it for no image yet.
type UploadTarget struct {
	NodeID   string
	Uploader Uploader
	Room     int64
}

// UploadStatus is the state of an upload. With OutOfOrder, the data was not taken. With NoRoom, the upload is gone.
type UploadStatus struct {
	ID                 string
	Size               int64
	OutOfOrder, NoRoom bool
}

// UploadedRequest asks a node which of some blobs a namespace has uploaded to it for no image yet.
type UploadedRequest struct {
	NodeID   string
	Uploader Uploader
	Digests  []string
}

// UploadedResponse has the sizes of those blobs, by digest.
type UploadedResponse struct{ Sizes map[string]int64 }

// RegistryQuery names a tag or digest in a repository below the request's namespace.
type RegistryQuery struct {
	QueryOptions
	Repository, Reference string
}

// RegistryObject describes a manifest or blob. Only a manifest has a MediaType and a Body.
type RegistryObject struct {
	Digest, MediaType string
	Size              int64
	Body              []byte
}

// RegistryListResponse has sorted tags, or the JSON descriptors of referrers.
type RegistryListResponse struct {
	Tags      []string
	Referrers []string
}

// RegistryPushRequest stores a manifest. Name is its repository and Reference its tag or digest. Host is how the client calls the
// registry.
type RegistryPushRequest struct {
	WriteOptions
	Host, Name, Reference, MediaType string
	Body                             []byte
}

// RegistryPushResponse has the digests of the manifest, and of the one that it refers to, if any.
type RegistryPushResponse struct {
	WriteMeta
	Digest, Subject string
}

// RegistryDeleteRequest removes a tag from the repository Name, or the manifest with a digest.
type RegistryDeleteRequest struct {
	WriteOptions
	Name, Reference string
}
