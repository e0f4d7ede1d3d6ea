package nfs

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/plugins"
)

const (
	version3 = "3"
	nfsPort  = 2049
	// maxValue is the longest value of an option that fsconfig(2) takes. The source is such a value.
	maxValue = 255
)

// minorVersions lists the minor versions of NFSv4, in order of preference.
var minorVersions = []string{"4.2", "4.1", "4.0"}

// attributeFlags are the flags that belong to a mount and not to its file system.
var attributeFlags = map[string]struct{ clear, set int }{
	"ro":          {set: unix.MOUNT_ATTR_RDONLY},
	"rw":          {clear: unix.MOUNT_ATTR_RDONLY},
	"noexec":      {set: unix.MOUNT_ATTR_NOEXEC},
	"exec":        {clear: unix.MOUNT_ATTR_NOEXEC},
	"nosuid":      {set: unix.MOUNT_ATTR_NOSUID},
	"nodev":       {set: unix.MOUNT_ATTR_NODEV},
	"nosymfollow": {set: unix.MOUNT_ATTR_NOSYMFOLLOW},
	"nodiratime":  {set: unix.MOUNT_ATTR_NODIRATIME},
	"diratime":    {clear: unix.MOUNT_ATTR_NODIRATIME},
	"noatime":     {clear: unix.MOUNT_ATTR__ATIME, set: unix.MOUNT_ATTR_NOATIME},
	"strictatime": {clear: unix.MOUNT_ATTR__ATIME, set: unix.MOUNT_ATTR_STRICTATIME},
	"relatime":    {clear: unix.MOUNT_ATTR__ATIME},
	"atime":       {clear: unix.MOUNT_ATTR__ATIME},
}

// fstabFlags control when and by whom an fstab entry is mounted. They need no action, because Steppe mounts a volume on demand
// and retries by itself.
var fstabFlags = []string{"defaults", "auto", "noauto", "nouser", "nofail", "_netdev", "fg", "bg", "retry", "comment"}

// refusedFlags maps each unsupported flag to the reason why it is refused.
var refusedFlags = map[string]string{
	"suid":      "volumes are always mounted with nosuid",
	"dev":       "volumes are always mounted with nodev",
	"user":      "only the agent mounts a volume",
	"users":     "only the agent mounts a volume",
	"source":    "the volume names the export",
	"mounthost": "only mount.nfs knows it; give the address as mountaddr",
}

// option is one option of the kernel's NFS client. A flag has no value.
type option struct{ name, value string }

// request is what a volume asks of the kernel.
type request struct {
	server, export string
	versions       []string // to try, in order
	attributes     int      // unix.MOUNT_ATTR_*
	options        []option
}

func newRequest(server, export string, v *plugins.SharedVolume) (*request, error) {
	r := &request{server: server, export: export, attributes: unix.MOUNT_ATTR_NOSUID | unix.MOUNT_ATTR_NODEV}
	if len(r.source()) > maxValue {
		return nil, fmt.Errorf("server and export are longer than the %d bytes that the kernel takes: export a shorter path", maxValue)
	}
	var version, minor string
	switch v.FSType {
	case "", "nfs":
	case "nfs4":
		version = "4"
	default:
		return nil, fmt.Errorf("fs_type is %q, but the volume is an NFS export: remove fs_type", v.FSType)
	}
	for _, flag := range strings.Split(strings.Join(v.MountFlags, ","), ",") {
		name, value, _ := strings.Cut(strings.TrimSpace(flag), "=")
		change, isAttribute := attributeFlags[name]
		switch {
		case name == "", slices.Contains(fstabFlags, name), strings.HasPrefix(name, "x-"):
		case refusedFlags[name] != "":
			return nil, fmt.Errorf("remove the mount flag %s: %s", name, refusedFlags[name])
		case isAttribute:
			r.attributes = r.attributes&^change.clear | change.set
		case name == "vers", name == "nfsvers":
			version = value
		case slices.Contains([]string{"v3", "v4", "v4.0", "v4.1", "v4.2"}, name):
			version = name[1:]
		case name == "minorversion":
			minor = value
		case name == "addr":
			if strings.Trim(value, "[]") != server {
				return nil, fmt.Errorf("the mount flag addr names another server than %s: remove it", server)
			}
		default:
			r.options = append(r.options, option{name, value})
		}
	}
	if v.ReadOnly {
		r.attributes |= unix.MOUNT_ATTR_RDONLY
	}
	var err error
	r.versions, err = versionsToTry(version, minor)
	return r, err
}

func versionsToTry(version, minor string) ([]string, error) {
	if minor != "" && (version == "" || version == "4") {
		version = "4." + minor
	}
	switch {
	case version == "":
		return append(slices.Clone(minorVersions), version3), nil
	case version == "4":
		return minorVersions, nil
	case version == version3, slices.Contains(minorVersions, version):
		return []string{version}, nil
	}
	return nil, fmt.Errorf("the mount flags ask for NFS version %q: choose 3, 4, 4.0, 4.1 or 4.2, or leave it out", version)
}

func (r *request) source() string {
	if strings.Contains(r.server, ":") {
		return "[" + r.server + "]:" + r.export
	}
	return r.server + ":" + r.export
}

// kernelOptions adds to the volume's own options what mount.nfs would add.
func (r *request) kernelOptions(version string, p *peer, hasStatd func() bool) []option {
	all := []option{{"source", r.source()}, {"vers", version}, {"addr", p.addr.String()}}
	if version == "4.0" && p.local.IsValid() && !has(r.options, "clientaddr") {
		all = append(all, option{"clientaddr", p.local.String()})
	}
	// Add nolock if rpc.statd is not running, because every attempt to lock a file would otherwise fail.
	if version == version3 && !has(r.options, "lock", "nolock") && !hasStatd() {
		all = append(all, option{name: "nolock"})
	}
	return append(all, r.options...)
}

func has(options []option, names ...string) bool {
	return slices.ContainsFunc(options, func(o option) bool { return slices.Contains(names, o.name) })
}

// transport is how a mount reaches its server.
type transport struct {
	// proto is a netid such as "tcp6"; "" for TCP over either version of IP.
	proto string
	// port is 0 if it must be looked up with the server's rpcbind.
	port uint16
}

func transportOf(options []option) transport {
	t := transport{port: nfsPort}
	for _, o := range options {
		switch o.name {
		case "proto":
			t.proto = o.value
		case "tcp", "udp", "rdma":
			t.proto = o.name
		case "port":
			// Ignore the error: the kernel rejects a port that is not a number.
			port, _ := strconv.ParseUint(o.value, 10, 16)
			t.port = uint16(port)
		}
	}
	return t
}

// canPing reports whether the server is known to listen on a TCP port.
func (t transport) canPing() bool {
	return t.port != 0 && (t.proto == "" || strings.HasPrefix(t.proto, "tcp"))
}

// network is the argument of net.Resolver.LookupNetIP.
func (t transport) network() string {
	switch {
	case t.proto == "":
		return "ip"
	case strings.HasSuffix(t.proto, "6"):
		return "ip6"
	}
	return "ip4"
}
