package oci

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/moby/sys/capability"
	"github.com/opencontainers/runc/libcontainer/configs"

	"github.com/steppe-project/steppe/model/tenancy/footprint"
)

// DefaultCaps are the capabilities that container engines grant by default, except net_raw.
var DefaultCaps = []string{
	"audit_write", "chown", "dac_override", "fowner", "fsetid", "kill", "mknod", "net_bind_service",
	"setfcap", "setgid", "setpcap", "setuid", "sys_chroot",
}

// AllCaps in a list stands for every capability.
const AllCaps = "all"

// known maps capability names as job files write them to the kernel's names.
var known = sync.OnceValue(func() map[string]string {
	m := map[string]string{}
	for _, c := range capability.ListKnown() {
		m[c.String()] = "CAP_" + strings.ToUpper(c.String())
	}
	return m
})

// ParseCaps accepts "CAP_NET_RAW", "net_raw" and "all".
func ParseCaps(list []string) ([]string, error) {
	out := make([]string, 0, len(list))
	for _, name := range list {
		n := strings.TrimPrefix(strings.ToLower(strings.TrimSpace(name)), "cap_")
		if _, ok := known()[n]; !ok && n != AllCaps {
			return nil, fmt.Errorf("unknown capability %q", name)
		}
		out = append(out, n)
	}
	return out, nil
}

// bounding returns this process's bounding set. "all" expands to it, because a start that asks for more
// capabilities than the agent has would fail.
var bounding = sync.OnceValue(func() []string {
	mask := uint64(0)
	b, _ := os.ReadFile("/proc/self/status")
	for line := range strings.Lines(string(b)) {
		if v, ok := strings.CutPrefix(line, "CapBnd:"); ok {
			mask, _ = strconv.ParseUint(strings.TrimSpace(v), 16, 64)
		}
	}
	var out []string
	for _, c := range capability.ListKnown() {
		if mask&(1<<uint(c)) != 0 {
			out = append(out, c.String())
		}
	}
	return out
})

func expand(list []string) []string {
	if slices.Contains(list, AllCaps) {
		return bounding()
	}
	return list
}

// CapPermissions are the permissions that allow_caps gives.
func CapPermissions(allow []string) footprint.Permissions {
	var out footprint.Permissions
	allowed := expand(allow)
	for _, name := range allowed {
		out = append(out, footprint.Capability(name))
	}
	if !slices.ContainsFunc(bounding(), func(name string) bool { return !slices.Contains(allowed, name) }) {
		out = append(out, footprint.Capability(AllCaps))
	}
	return out
}

// Caps is a request for Linux capabilities. A task starts from those that are in both Default and Allow. Those in Drop are
// removed, and those in Add, which must be allowed, are added. A capability that Add names explicitly is never dropped.
type Caps struct {
	Default, Allow, Add, Drop []string
}

// Granted are the capabilities of a task, by the kernel's names.
type Granted struct {
	// Bound is the task's bounding set. Added is the subset that the job requested with cap_add.
	Bound, Added []string
}

// Grant computes the task's capabilities. It fails if the job adds one that the agent does not allow.
func (c Caps) Grant() (*Granted, error) {
	add, addErr := ParseCaps(c.Add)
	drop, dropErr := ParseCaps(c.Drop)
	if addErr != nil || dropErr != nil {
		return nil, fmt.Errorf("cap_add or cap_drop: %w", cmp.Or(addErr, dropErr))
	}
	allowed := expand(c.Allow)
	for _, name := range expand(add) {
		if !slices.Contains(allowed, name) {
			return nil, fmt.Errorf("cap_add: %q is not among the capabilities that the agent allows (allow_caps: %s)", name, strings.Join(c.Allow, ", "))
		}
	}
	has := func(list []string, name string) bool { return slices.Contains(expand(list), name) }
	g := &Granted{}
	for _, name := range bounding() {
		wanted := has(add, name) || slices.Contains(c.Default, name) && slices.Contains(allowed, name)
		// As in Docker, a capability that is added by name stays, also after dropping all.
		if !wanted || has(drop, name) && !slices.Contains(add, name) {
			continue
		}
		g.Bound = append(g.Bound, known()[name])
		if has(add, name) {
			g.Added = append(g.Added, known()[name])
		}
	}
	return g, nil
}

// For returns the capability sets of a task's first process. For a non-root user, only the added capabilities are
// effective; the others are only in the bounding set.
func (g *Granted) For(root bool) *configs.Capabilities {
	if root {
		return &configs.Capabilities{Bounding: g.Bound, Effective: g.Bound, Permitted: g.Bound}
	}
	return &configs.Capabilities{
		Bounding: g.Bound, Effective: g.Added, Permitted: g.Added,
		Inheritable: g.Added, Ambient: g.Added, // these survive execve
	}
}
