package images

// Status describes a loaded image to users.
type Status struct {
	Digest string
	// Namespace is set for a built or pushed image, which only that namespace can use.
	Namespace string `json:",omitempty"`
	// Repositories are the paths below the namespace to which the image was pushed or promoted. Pushed is set if it is no build.
	Repositories []string `json:",omitempty"`
	Pushed       bool     `json:",omitempty"`
	// Names are the image's current names. FormerNames are names that were removed, or taken over by an image loaded later.
	Names, FormerNames []string
	// Size is the bytes of its blobs, and LoadedAt is in unix nanoseconds.
	Size, LoadedAt int64
	Holders        []Holder
	// BackedUp is set if the image is saved at the current backup destination.
	BackedUp bool
	// Jobs lists, as NAMESPACE/ID, the jobs with a stored version that uses the image. HiddenJobs counts those that the caller may not read.
	Jobs       []string
	HiddenJobs int
	// Problem says why the image is unavailable or has too few copies, and what to do.
	Problem string
}

// Holder is a node that has all blobs of an image.
type Holder struct{ ID, Name, Status string }

// Removal is the outcome of removing a name or a digest.
type Removal struct {
	// Deleted has the digests of the images that are gone.
	Deleted []string
	// Kept lists the images that were not deleted, because they have other names or a job version uses them.
	Kept []*Status
}
