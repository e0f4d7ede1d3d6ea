package footprint

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
)

// Permission is something that an agent allows the tasks of a driver: one of the constants,
// a Capability, or the absolute path of a device.
type Permission string

// Permissions that are granted by a boolean setting in the agent's plugin block.
const (
	Enabled          Permission = "enabled"
	Privileged       Permission = "allow_privileged"
	Root             Permission = "allow_root"
	HostNetworkAdmin Permission = "allow_host_network_admin"
	Volumes          Permission = "volumes"
	// HostPID and HostIPC follow from exec's default_pid_mode and default_ipc_mode.
	HostPID Permission = "host_pid"
	HostIPC Permission = "host_ipc"
)

// NeedsPermission is the text between a task's setting and the agent's setting in the reason for a failed
// placement.
const NeedsPermission = " needs the agent's permission: "

const capabilityPrefix = "cap_"

// Capability returns the permission to add a capability, in any spelling of its name.
func Capability(name string) Permission {
	return Permission(capabilityPrefix + strings.TrimPrefix(strings.ToLower(strings.TrimSpace(name)), capabilityPrefix))
}

// Device returns the permission to use a device, or those in a directory.
func Device(hostPath string) Permission { return Permission(path.Clean("/" + hostPath)) }

func (p Permission) isDevice() bool { return strings.HasPrefix(string(p), "/") }

// Setting returns the line in the agent's plugin block that grants the permission.
func (p Permission) Setting() string {
	name, isCapability := strings.CutPrefix(string(p), capabilityPrefix)
	switch {
	case isCapability:
		return fmt.Sprintf("allow_caps = [..., %q]", name)
	case p.isDevice():
		return fmt.Sprintf("allow_devices = [%q]", p)
	case p == Volumes:
		return "volumes { enabled = true }"
	case p == HostPID, p == HostIPC:
		return Privileged.Setting()
	}
	return string(p) + " = true"
}

// Permissions is everything that an agent allows the tasks of one driver to do.
type Permissions []Permission

// Allow reports whether the permissions include need. Privileged includes every permission except Volumes and
// capabilities, which have always had settings of their own.
func (ps Permissions) Allow(need Permission) bool {
	if slices.Contains(ps, need) {
		return true
	}
	if need == Volumes || strings.HasPrefix(string(need), capabilityPrefix) {
		return false
	}
	return slices.ContainsFunc(ps, func(have Permission) bool { return have == Privileged || have.coversDevice(need) })
}

// coversDevice reports whether p is a pattern that matches a device or a directory above it.
func (p Permission) coversDevice(device Permission) bool {
	if !p.isDevice() || !device.isDevice() {
		return false
	}
	for at := string(device); at != "/"; at = path.Dir(at) {
		if ok, err := path.Match(string(p), at); ok && err == nil {
			return true
		}
	}
	return false
}

// Attribute names the node attribute that lists a driver's Permissions. Nodes of older
// versions and third-party drivers have none.
func Attribute(driver string) string { return "driver." + driver + ".allows" }

// String returns the value of the Attribute.
func (ps Permissions) String() string {
	if len(ps) == 0 {
		return "nothing"
	}
	words := seq.Map(ps, func(p Permission) string { return string(p) })
	return strings.Join(words, ",")
}

// ParsePermissions reads the value of an Attribute.
func ParsePermissions(text string) Permissions {
	var out Permissions
	for word := range strings.SplitSeq(text, ",") {
		out = append(out, Permission(word))
	}
	return out
}
