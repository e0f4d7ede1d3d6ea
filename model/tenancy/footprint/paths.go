package footprint

import (
	"path"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/subpath"
)

var systemPath = lazy.Regexp(
	`^/(proc|sys|dev|boot|s?bin|lib(32|64)?|usr/(s?bin|lib(32|64|exec)?|src|share)|var/run|var/lib/(docker|containerd|dbus))(/|$)|` +
		`^/(|etc|usr|var|tmp|var/tmp|var/log|var/log/journal|tmp/\.X11-unix)$|\.sock(et)?$|` +
		`^/etc/(localtime|timezone|hosts|hostname|resolv\.conf|passwd|group|shadow|machine-id|os-release|ssl/certs(/.*)?)$`)

// IsSystemPath reports whether a clean, absolute path exists on every node and contains no application data.
func IsSystemPath(name string) bool {
	return systemPath().MatchString(name) || subpath.Within(name, "/run") && !subpath.Within(name, "/run/media")
}

// DataPaths returns the host paths that a container mounts for writing, apart from system paths. They may contain ${...}.
func DataPaths(t Task) []string {
	return slices.DeleteFunc(writtenSources(t), func(source string) bool { return !IsNodePath(source) || IsSystemPath(source) })
}

// writtenSources returns the sources of a container's mounts, except those that are read-only or of a type that has no path.
func writtenSources(t Task) (sources []string) {
	if Driver(t.Driver) != Container {
		return nil
	}
	for _, volume := range Texts(t.Config["volumes"]) {
		parts := strings.Split(volume, ":")
		hasSource := len(parts) > 1 || strings.HasPrefix(volume, "${")
		readOnly := len(parts) > 2 && slices.Contains(strings.Split(parts[2], ","), "ro")
		if hasSource && !readOnly {
			sources = append(sources, path.Clean(parts[0]))
		}
	}
	for _, item := range slices.Concat(items(t.Config["mount"]), items(t.Config["mounts"])) {
		block, _ := asBlock(item)
		kind := text(block["type"])
		if mayBind := kind == "bind" || strings.Contains(kind, "${"); mayBind && text(block["readonly"]) != "true" {
			sources = append(sources, path.Clean(text(block["source"])))
		}
	}
	return sources
}

// KeptFiles is where a container has the volumes of single files. With a volume at /.kept/app/shop.db, the path /app/shop.db is a
// symbolic link to the file shop.db in that volume. So it hides no code, and SQLite keeps its journals there too.
const KeptFiles = "/.kept"

// KeptPath returns the path whose data a volume has, and whether that is a single file.
func KeptPath(mountPoint string) (path string, isFile bool) {
	if !strings.HasPrefix(mountPoint, KeptFiles+"/") {
		return mountPoint, false
	}
	return strings.TrimPrefix(mountPoint, KeptFiles), true
}
