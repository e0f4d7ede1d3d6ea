package footprint

import (
	"cmp"
	"fmt"
	"slices"
)

// HasUserNamespaces reports whether a driver can put a task into a user namespace.
func HasUserNamespaces(driver string) bool {
	return slices.Contains([]string{Container, "docker", "podman"}, driver)
}

// UsersAttribute names the node attribute that is "true" if a driver's tasks can have user namespaces there.
func UsersAttribute(driver string) string { return "driver." + driver + ".userns" }

// UserNamespace reads whether a container's config asks for a user namespace. The value cannot come from a variable, because
// the servers must know it. "auto" is podman's word.
func UserNamespace(config map[string]any) (bool, error) {
	own, mode := text(config["userns"]), text(config["userns_mode"])
	isOn := func(value string) bool { return value == "true" || value == "auto" }
	for _, value := range []string{own, mode} {
		if !isOn(value) && !slices.Contains([]string{"", "false", "host"}, value) {
			return false, fmt.Errorf("userns %.40q is not supported: write userns = true for a user namespace, or leave it out", value)
		}
	}
	if own != "" && mode != "" && isOn(own) != isOn(mode) {
		return false, fmt.Errorf("userns = %s contradicts userns_mode = %q: remove userns_mode", own, mode)
	}
	return isOn(cmp.Or(own, mode)), nil
}

// UserNamespaceConflicts lists the settings of a container that would not work in a user namespace, or would lead out of it.
func UserNamespaceConflicts(t Task) (list []string) {
	f := Of(t)
	if f.Network == HostNetwork {
		list = append(list, "the node's network (hostNetwork)")
	}
	for _, take := range f.Takes {
		switch {
		case take.Kind == Machine, take.Kind == Processes, take.Kind == Namespaces, take.Kind == ControlGroups:
			list = append(list, take.Setting)
		case take.Kind == Capabilities && f.Network != NoNetwork && slices.Contains(trafficCapabilities, take.Needs):
			list = append(list, take.Setting+", because the group's network belongs to the node")
		}
	}
	return list
}
