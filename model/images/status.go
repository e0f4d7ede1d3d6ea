package images

// Status describes a loaded image to users.
type Status struct {
	Digest string
	// Names are its present names. FormerNames are those that it has lost to a later load or a removal.
	Names, FormerNames []string
	// Size is the bytes of its blobs, and LoadedAt is in unix nanoseconds.
	Size, LoadedAt int64
	Holders        []Holder
	// BackedUp is set if the present address of backups has it.
	BackedUp bool
	// Jobs are those that have a kept version which names it, as NAMESPACE/ID. HiddenJobs counts the ones that the
	// caller may not read.
	Jobs       []string
	HiddenJobs int
	// Problem says why it is unavailable or has too few copies, and what to do.
	Problem string
}

// Holder is a node that has all blobs of an image.
type Holder struct{ ID, Name, Status string }

// Removal is the outcome of removing a name or a digest.
type Removal struct {
	// Deleted has the digests of the images that are gone.
	Deleted []string
	// Kept has the images that stay for their other names, or for versions of jobs.
	Kept []*Status
}
