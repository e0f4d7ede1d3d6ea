package imagestore

import (
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/images"
	"github.com/steppe-project/steppe/model/tenancy"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
)

// maxPushed limits a namespace's pushed manifests. One with several tags counts once for each.
const maxPushed = 2000

const freeRoom = "see steppe image list -loaded, and remove some with steppe image delete"

// Room returns how many more bytes a namespace's built and pushed images may take, and the error for more than that. Its quota
// limits them, and their copies may not take more than half of the disks of its nodes.
func Room(snap *state.Snapshot, ns *tenancy.Namespace, region string) (bytes int64, full error) {
	var disks, nodes int64
	for n := range snap.NodesByPool(ns.Pool()) {
		size, _ := strconv.ParseInt(n.Attributes["unique.storage.bytestotal"], 10, 64)
		disks, nodes = disks+size, nodes+1
	}
	used := images.BytesOf(snap.Images(), ns.Name)
	bytes, full = math.MaxInt64, model.Errorf(model.CodeConflict,
		"the images of namespace %q take %d MB, and their copies may not take more than half of its nodes' disks: %s", ns.Name, used>>20, freeRoom)
	if disks > 0 {
		bytes = disks/2/min(nodes, images.Copies) - used
	}
	quota := snap.Quota(ns.Quota)
	if quota == nil || quota.Limit(region) == nil || quota.Limit(region).ImagesMB == 0 {
		return bytes, full
	}
	limit, used := int64(max(0, quota.Limit(region).ImagesMB)), fsm.ImageBytesUnder(snap, quota.Name)
	if left := limit<<20 - used; left < bytes {
		return left, model.Errorf(model.CodeConflict, "quota %q allows images = %d MB, of which %d are in use, and this needs more: %s, or raise the quota",
			quota.Name, limit, used>>20, freeRoom)
	}
	return bytes, full
}

// checkRoom refuses an image that would take a namespace past a limit.
func checkRoom(snap *state.Snapshot, ns *tenancy.Namespace, region string, put *fsm.PutImage) error {
	has := images.BlobsOf(snap.Images(), ns.Name)
	var added int64
	for _, b := range put.Blobs {
		if _, found := has[b.Digest]; !found {
			added += b.Size
		}
	}
	if room, full := Room(snap, ns, region); added > max(room, 0) {
		return full
	}
	count := 0
	for img := range snap.Images() {
		if img.ID != "" && img.OwnedBy(ns.Name) {
			count += max(1, len(img.PresentNames()), len(img.Repositories))
		}
	}
	if count >= maxPushed {
		return model.Errorf(model.CodeConflict, "namespace %q has %d pushed images and tags, which is the limit: %s", ns.Name, count, freeRoom)
	}
	return nil
}

// allowedNames returns those of some names that a namespace may give to an image of its own, or an error if there is none. Under
// a rule on registries, they must be names of this cluster, or any content could pass for an image of an allowed registry.
func allowedNames(snap *state.Snapshot, ns *tenancy.Namespace, names []string) ([]string, error) {
	if ns.Capabilities == nil || len(ns.Capabilities.Registries) == 0 {
		return names, nil
	}
	names = slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		host, _, _ := strings.Cut(name, "/")
		task := &model.Task{Driver: footprint.Container, Config: map[string]any{"image": name}}
		return host != "localhost" && host != snap.IngressSettings().RegistryHost() || ns.ImageViolation(task) != ""
	})
	if len(names) == 0 {
		return nil, model.Errorf(model.CodeDenied, "namespace %q runs only images of its registries (%s): have an operator add the host "+
			`of steppe ingress set -registry to the list, or "localhost" for built images`, ns.Name, strings.Join(ns.Capabilities.Registries, ", "))
	}
	return names, nil
}
