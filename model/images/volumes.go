package images

import (
	"cmp"
	"path"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// AnonymousPaths returns the sorted paths of a container's anonymous volumes, which are deleted with the allocation. declared
// holds the paths of the image's VOLUME instructions.
func AnonymousPaths(t *model.Task, declared []string) []string {
	anonymous := map[string]bool{}
	mount := func(target string, is bool) { anonymous[path.Join("/", target)] = is }
	for _, dir := range declared {
		mount(dir, true)
	}
	for _, text := range seq.Flatten[string](t.Config["volumes"]) {
		parts := strings.Split(text, ":")
		mount(parts[min(1, len(parts)-1)], len(parts) == 1)
	}
	for _, text := range seq.Flatten[string](t.Config["tmpfs"]) {
		target, _, _ := strings.Cut(text, ":")
		mount(target, false)
	}
	for _, block := range seq.Flatten[map[string]any]([]any{t.Config["mount"], t.Config["mounts"], t.Config["volume_path"]}) {
		text := func(key string) string { return strings.Join(seq.Flatten[string](block[key]), "") }
		mount(cmp.Or(text("target"), text("destination")), text("type") != "tmpfs" && text("source") == "" && text("volume") == "")
	}
	for _, m := range t.VolumeMounts {
		mount(m.Destination, false)
	}
	mount("/", false) // the driver never creates a volume at / or /sys/fs/cgroup
	mount("/sys/fs/cgroup", false)
	return slices.DeleteFunc(seq.SortedKeys(anonymous), func(dir string) bool { return !anonymous[dir] })
}
