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
	if Driver(t.Driver) != Container {
		return nil
	}
	var sources []string
	for _, volume := range Texts(t.Config["volumes"]) {
		parts := strings.Split(volume, ":")
		if len(parts) == 2 || len(parts) > 2 && !slices.Contains(strings.Split(parts[2], ","), "ro") {
			sources = append(sources, path.Clean(parts[0]))
		}
	}
	for _, item := range slices.Concat(items(t.Config["mount"]), items(t.Config["mounts"])) {
		if block, _ := asBlock(item); text(block["type"]) == "bind" && block["readonly"] != true {
			sources = append(sources, path.Clean(text(block["source"])))
		}
	}
	return slices.DeleteFunc(sources, func(source string) bool { return !IsNodePath(source) || IsSystemPath(source) })
}
