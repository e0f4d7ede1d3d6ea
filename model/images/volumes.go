package images

import (
	"cmp"
	"path"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// listOf reads a list of a driver's config, as any decoder leaves it.
func listOf[T any](value any) (out []T) {
	switch v := value.(type) {
	case []T:
		return v
	case T:
		return []T{v}
	case []any:
		for _, item := range v {
			out = append(out, listOf[T](item)...)
		}
	}
	return out
}

// AnonymousPaths returns the sorted paths at which a container has a volume that ends with its allocation. declared
// are the paths of its image's VOLUME instructions.
func AnonymousPaths(t *model.Task, declared []string) []string {
	anonymous := map[string]bool{}
	mount := func(target string, is bool) { anonymous[path.Join("/", target)] = is }
	for _, dir := range declared {
		mount(dir, true)
	}
	for _, text := range listOf[string](t.Config["volumes"]) {
		parts := strings.Split(text, ":")
		mount(parts[min(1, len(parts)-1)], len(parts) == 1)
	}
	for _, text := range listOf[string](t.Config["tmpfs"]) {
		target, _, _ := strings.Cut(text, ":")
		mount(target, false)
	}
	for _, block := range listOf[map[string]any]([]any{t.Config["mount"], t.Config["mounts"], t.Config["volume_path"]}) {
		text := func(key string) string { return strings.Join(listOf[string](block[key]), "") }
		mount(cmp.Or(text("target"), text("destination")), text("type") != "tmpfs" && text("source") == "" && text("volume") == "")
	}
	for _, m := range t.VolumeMounts {
		mount(m.Destination, false)
	}
	mount("/", false) // the driver makes no volume at these two
	mount("/sys/fs/cgroup", false)
	return slices.DeleteFunc(seq.SortedKeys(anonymous), func(dir string) bool { return !anonymous[dir] })
}
