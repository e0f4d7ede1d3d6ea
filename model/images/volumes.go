package images

import (
	"cmp"
	"fmt"
	"path"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// Mount is what a container has at a path.
type Mount struct {
	// Source is the name of a volume or a path of the machine, if the task's config has one.
	Source    string
	Anonymous bool
}

// Mounts returns what a task mounts in its container, by path.
func Mounts(t *model.Task) map[string]Mount {
	mounts := map[string]Mount{}
	add := func(target string, m Mount) { mounts[path.Join("/", target)] = m }
	for _, text := range seq.Flatten[string](t.Config["volumes"]) {
		if parts := strings.Split(text, ":"); len(parts) > 1 {
			add(parts[1], Mount{Source: parts[0]})
		} else {
			add(text, Mount{Anonymous: true})
		}
	}
	for _, text := range seq.Flatten[string](t.Config["tmpfs"]) {
		target, _, _ := strings.Cut(text, ":")
		add(target, Mount{})
	}
	for _, block := range seq.Flatten[map[string]any]([]any{t.Config["mount"], t.Config["mounts"], t.Config["volume_path"]}) {
		text := func(key string) string { return strings.Join(seq.Flatten[string](block[key]), "") }
		isAnonymous := text("type") != "tmpfs" && text("source") == "" && text("volume") == ""
		add(cmp.Or(text("target"), text("destination")), Mount{Source: text("source"), Anonymous: isAnonymous})
	}
	for _, block := range seq.Flatten[map[string]any](t.Config["scratch"]) {
		add(fmt.Sprint(block["destination"]), Mount{})
	}
	for _, m := range t.VolumeMounts {
		add(m.Destination, Mount{})
	}
	return mounts
}

// AnonymousPaths returns the sorted paths of a container's anonymous volumes. declared holds the paths of the image's VOLUME
// instructions.
func AnonymousPaths(t *model.Task, declared []string) []string {
	mounts := Mounts(t)
	for _, dir := range declared {
		if _, isMounted := mounts[path.Join("/", dir)]; !isMounted {
			mounts[path.Join("/", dir)] = Mount{Anonymous: true}
		}
	}
	delete(mounts, "/") // the driver never creates a volume at these two
	delete(mounts, "/sys/fs/cgroup")
	return seq.Select(seq.SortedKeys(mounts), func(dir string) bool { return mounts[dir].Anonymous })
}
