package plugins

import (
	"context"
	"io"
	"time"
)

// ImageKeeper is implemented by drivers with Capabilities.Images, which run container images and store them on the
// machine. Pulling is a separate step before StartTask. It may take long, and is canceled through its context.
type ImageKeeper interface {
	// PullImage makes an image available locally, downloading it unless it is already present. report, if not nil,
	// is called periodically with the progress, never concurrently.
	PullImage(ctx context.Context, p *ImagePull, report func(ImageProgress)) (*Image, error)
	// LoadImage imports an archive: the output of docker save or a tarred OCI layout, optionally compressed.
	LoadImage(ctx context.Context, archive io.Reader) ([]*Image, error)
	Images(ctx context.Context) ([]*Image, error)
	// PruneImages removes images that no task uses.
	PruneImages(ctx context.Context, p *ImagePrune) (*ImagePruned, error)
}

// ImagePull says which image is wanted.
type ImagePull struct {
	// Task is the task that will use the image. Its configuration gives the image, the credentials and whether to
	// force a pull. If Task is nil, Ref names the image.
	Task *TaskConfig
	Ref  string
	// Digest, if set, is the digest of the image that other instances of the same job version run. This instance
	// must run it too, even if the tag has moved.
	Digest string
	// AskLogin lets the driver request the cluster's registry credentials when it must contact a registry and the task has
	// none. To do so, it returns an Image with one name and no Digest. The agent then calls again, with AskLogin unset and with
	// the login for that registry, if any.
	AskLogin bool
	// Username and Password are the cluster's login for the image's registry, if there is one. They must not be
	// written to disk or logged.
	Username, Password string
	// Trust is set if the task's namespace demands signed images. The agent then starts the task only if the Image is Trusted.
	Trust *ImageTrust
	// NamespaceIndex tells the task's namespace from deleted ones of the same name, whose private images it must not get. It is 0 if unknown.
	NamespaceIndex uint64
}

// ImageTrust says which images may run.
type ImageTrust struct {
	// Keys are public keys in PEM form. The image must have a cosign signature by one of them.
	Keys []string
	// Digests are images that need no signature.
	Digests []string
}

// ImageProgress is the progress of a pull. Total is 0 while it is unknown.
type ImageProgress struct {
	Ref         string
	Done, Total int64 // bytes
}

// Image is one image on this machine, for its platform.
type Image struct {
	// Digest is the digest of the image's manifest, "sha256:...".
	Digest string
	// Names are the image's fully qualified local references.
	Names []string
	// Size is the total size of the image's files, in bytes. Images may share layers.
	Size              int64
	Created, LastUsed time.Time
	// Tasks are the IDs of the tasks that use the image.
	Tasks []string
	// Ports are the ports of the image's EXPOSE instructions, such as "80/tcp".
	Ports []string
	// Volumes are the paths of the image's VOLUME instructions. Older drivers report none, and leave VolumesKnown false.
	Volumes      []string
	VolumesKnown bool
	// Trusted answers a pull with Trust: the driver has checked that the image meets it.
	Trusted bool
	// Private is set if only some namespaces may use the image.
	Private bool
	// Health is the image's HEALTHCHECK, or nil.
	Health *ImageHealth
}

// ImageHealth is a HEALTHCHECK instruction. Zero values stand for Docker's defaults.
type ImageHealth struct {
	// Test begins with CMD, CMD-SHELL or NONE.
	Test                           []string
	Interval, Timeout, StartPeriod time.Duration
	Retries                        int
	StartInterval                  time.Duration
}

// ImagePrune selects the images to remove.
type ImagePrune struct {
	// Names lists the image names or digests to remove. If it is empty, all unused images are removed.
	Names []string
	// UnusedFor keeps images that were used within this time.
	UnusedFor time.Duration
}

// ImagePruned lists the images that were removed.
type ImagePruned struct {
	Images []*Image
	Freed  int64 // bytes
}
