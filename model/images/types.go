// Package images describes the container images that are loaded into the cluster instead of being pulled from a registry, and
// resolves which of them a job version runs.
//
// A tag can be reassigned to another image. The state records the range of log indexes during which a tag referred to each
// digest, so a job version keeps using the image that had the tag when the version was written.
package images

//go:generate go tool msgp -file types.go -o codec_gen.go -tests=false -io=false

// Copies is the number of nodes on which each loaded image is stored, provided that enough nodes are ready.
const Copies = 2

// Image is the record of a loaded image.
type Image struct {
	Digest string
	// ID is set, as by OwnID, for an image that was pushed or promoted. Several namespaces can have the same such image, and each has
	// its own record and copies.
	ID string `msg:",omitempty"`
	// Repositories are the paths below the namespace to which such an image was pushed or promoted.
	Repositories []string `msg:",omitempty"`
	// Pushed is set if the image came through the registry API. It may then be any artifact, such as a signature.
	Pushed *Pushed `msg:",omitempty"`
	// Namespace is set for a built or pushed image. Only that namespace can use it, and its names mean nothing in others.
	Namespace string `msg:",omitempty"`
	// OrphanedAt is the log index at which that namespace was deleted, or 0. Only older job versions can use the image then.
	OrphanedAt uint64 `msg:",omitempty"`
	// Names has the present and former names. An image that was loaded without one has its digest as a name.
	Names []Name
	// Blobs are its manifests, configurations and layers, each once.
	Blobs []Blob
	// Ports and Volumes are from its EXPOSE and VOLUME instructions.
	Ports, Volumes []string `msg:",omitempty"`
	// Holders are the sorted IDs of the nodes that have all blobs, including nodes that are down.
	Holders []string `msg:",omitempty"`
	// SavedTo is the backup destination to which the image was saved, if any.
	SavedTo string `msg:",omitempty"`
	// Problem is why the last attempt to copy the image to another node failed.
	Problem string `msg:",omitempty"`
	// Removed is set once the image is removed. The record stays until all holders have deleted their blobs.
	Removed bool `msg:",omitempty"`
	// LoadedAt is in unix nanoseconds.
	LoadedAt                 int64
	CreateIndex, ModifyIndex uint64
}

// Pushed has what the servers need to know of a pushed manifest without reading it from a node.
type Pushed struct {
	MediaType string
	// Subject is the digest of the manifest that this one refers to. Referrer is then the JSON of its entry in the list of referrers.
	Subject, Referrer string `msg:",omitempty"`
	// Signatures are those of cosign among its layers. A promoted image has its own.
	Signatures []Signature `msg:",omitempty"`
}

// Signature is a message with its signatures, and the images that it vouches for.
type Signature struct {
	Message []byte
	Values  [][]byte
	Digests []string
}

// Name is a name that an image has or had.
type Name struct {
	// Ref is fully qualified, as by Canonical.
	Ref string
	// Arch is the architecture of the node to which the image was loaded. Images for different architectures can share a name.
	// It is empty for a pushed image, which has the name on all.
	Arch string `msg:",omitempty"`
	// Since is the log index at which the image got the name, and Until the one at which it lost it, or 0.
	Since uint64
	Until uint64 `msg:",omitempty"`
	// Job is set, as NAMESPACE/ID, if the name applies to only one version of that job: the one that a revert wrote at index Since.
	Job string `msg:",omitempty"`
}

// Blob is one file of an image.
type Blob struct {
	Digest string
	Size   int64
}

// Trust tells a node which images may run in a namespace that demands signatures.
type Trust struct {
	// Keys are public keys in PEM form, of which one must have signed the image.
	Keys []string
	// Digests are images that need no signature, because the cluster has built them, or the servers have checked it.
	Digests []string
}
