// Package images describes the container images that belong to the cluster because no registry has them, and says
// which of them a version of a job runs.
//
// A tag is a moving name. The state remembers for which range of log indexes it meant each digest, so a job version
// keeps meaning the image that had the name when the version was written.
package images

//go:generate go tool msgp -file types.go -o codec_gen.go -tests=false -io=false

// Copies is how many nodes hold each image, if that many are ready.
const Copies = 2

// Image is the record of a loaded image.
type Image struct {
	Digest string
	// Names has the present and former names. An image that was loaded without one has its digest as a name.
	Names []Name
	// Blobs are its manifests, configurations and layers, each once.
	Blobs []Blob
	// Ports and Volumes are from its EXPOSE and VOLUME instructions.
	Ports, Volumes []string `msg:",omitempty"`
	// Holders are the sorted IDs of the nodes that have all blobs, including nodes that are down.
	Holders []string `msg:",omitempty"`
	// SavedTo is the address of the backups that have it, if any.
	SavedTo string `msg:",omitempty"`
	// Problem is why the last attempt to copy it to a further node failed.
	Problem string `msg:",omitempty"`
	// Removed is set while the record only waits for its holders to delete their blobs.
	Removed bool `msg:",omitempty"`
	// LoadedAt is in unix nanoseconds.
	LoadedAt                 int64
	CreateIndex, ModifyIndex uint64
}

// Name is a name that an image has or had.
type Name struct {
	// Ref is fully qualified, as by Canonical.
	Ref string
	// Arch is that of the node to which it was loaded. Builds for different processors can share a name.
	Arch string `msg:",omitempty"`
	// Since is the log index at which the image got the name, and Until the one at which it lost it, or 0.
	Since uint64
	Until uint64 `msg:",omitempty"`
	// Job is set, as NAMESPACE/ID, if the name only holds for the version of that job which a revert wrote at Since.
	Job string `msg:",omitempty"`
}

// Blob is one file of an image.
type Blob struct {
	Digest string
	Size   int64
}
