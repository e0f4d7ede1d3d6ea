// Package image keeps container images on this machine: pulled from registries or
// loaded from archives, unpacked, ready to be mounted.
//
// A Store owns its directory. Pull makes an image available, and contacts a registry only if it must. Find, Use
// and Release run at every container start and take microseconds. An image is never removed while a task uses it.
//
//	layers/<hash>/fs     the files of a layer, a lower directory of overlayfs
//	images/<hash>.json   an image: names, configuration, layers
//	users/<boot>/<hash>  a task that uses an image; entries of earlier boots do not count
//	tmp/<process>/       what is being unpacked
//	held/<hash>/<hash>   the blobs of an image that this node holds for the cluster (Holder)
//	staging/             blobs on their way there, also those of pushes (Uploads)
//	cached/<hash>        marks a loaded image that other nodes hold
//	shared/              blobs of recent pulls, for other nodes (Shared)
//	builds/              the cache of builds
//	standby              the digests that this node's standbys need
//
// Invariants:
//   - A layer appears under its name only when it is complete and both of its hashes are verified. Images share
//     one copy of each layer.
//   - After a power loss, images whose files had not been synced are discarded and pulled again. A crash of the
//     process loses no image.
//   - An image that an operator loaded is only removed by its name, unless it is marked as cached.
//   - Concurrent requests for the same image share one pull.
//   - If an image was pulled with a job's credentials or loaded from a task's archive, other namespaces can use it
//     only after their own registry or archive has delivered it (access.go).
//   - A request with Trust gets only an image whose digest has a checked signature, or is exempt (trust.go).
//   - Errors and logs contain no secrets.
//
// Example:
//
//	s, err := image.Open(image.Options{Dir: dir})
//	img, err := s.Pull(ctx, image.Request{Ref: "redis:7"}, nil)
//	err = s.Use(img.Digest, taskID) // img.Layers are the lower directories
//	defer s.Release(taskID)
package image
