package plugins

import (
	"context"
	"io"
	"time"
)

// ImageKeeper is implemented by drivers with Capabilities.Images: they run images
// and keep them on the machine. Pulling is a step of its own before StartTask, which
// may take long and is given up with its context.
type ImageKeeper interface {
	// PullImage has an image here, from its registry unless it is here already. report,
	// if not nil, is called now and then while that lasts, never twice at a time.
	PullImage(ctx context.Context, p *ImagePull, report func(ImageProgress)) (*Image, error)
	// LoadImage takes in an archive: docker save, an OCI layout as a tar, packed or not.
	LoadImage(ctx context.Context, archive io.Reader) ([]*Image, error)
	Images(ctx context.Context) ([]*Image, error)
	// PruneImages removes what no task uses.
	PruneImages(ctx context.Context, p *ImagePrune) (*ImagePruned, error)
}

// ImagePull says which image is wanted.
type ImagePull struct {
	// Task is the task to come: its configuration names the image, the credentials and
	// whether to ask the registry anew. Without one, Ref does.
	Task *TaskConfig
	Ref  string
	// Digest, if set, is that of the image that other instances of the same version of
	// the job run: this one runs the same, wherever its tag points now.
	Digest string
	// AskLogin offers the cluster's registry logins. A driver that would contact a registry
	// without credentials of the task may answer with an Image that has no Digest and one name.
	// It is then called again without AskLogin.
	AskLogin bool
	// Username and Password are the cluster's login for the image's registry, if it has one.
	// They must reach no disk and no log.
	Username, Password string
}

// ImageProgress is how far a pull has come. Total is 0 while it is not known.
type ImageProgress struct {
	Ref         string
	Done, Total int64 // bytes
}

// Image is one image on this machine, for its platform.
type Image struct {
	// Digest is that of its manifest, "sha256:...".
	Digest string
	// Names are the references by which it is known here, in full.
	Names []string
	// Size is that of its files, in bytes; layers are stored once for all images.
	Size              int64
	Created, LastUsed time.Time
	// Tasks are the ids of the tasks that use it.
	Tasks []string
	// Ports are those of its EXPOSE, such as "80/tcp".
	Ports []string
	// Volumes are the paths of its VOLUME instructions. Older drivers report none, and leave VolumesKnown false.
	Volumes      []string
	VolumesKnown bool
}

// ImagePrune says what to remove.
type ImagePrune struct {
	// Names or digests to remove; empty = whatever no task uses.
	Names []string
	// UnusedFor spares what was used within this time.
	UnusedFor time.Duration
}

// ImagePruned is what was removed.
type ImagePruned struct {
	Images []*Image
	Freed  int64 // bytes
}
