package container

import (
	"errors"
	"fmt"
	"path"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/drivers/shim/settings"
)

// Kinds of mounts.
type kind int

const (
	kindBind   kind = iota
	kindVolume      // kept on this machine by its name
	kindOwn         // of this run only, begun with what the image has there
	kindTmpfs
	kindPart // a path inside a volume of the group
)

// mount is one of a job's volumes, mount, mounts or tmpfs.
type mount struct {
	kind     kind
	source   string
	target   string
	readOnly bool
	// make a source that does not exist, as volumes do and mounts do not.
	make        bool
	noExec      bool
	relabel     bool   // asked for with z or Z
	propagation string // "", "shared" or "private"
	sizeBytes   int64
	mode        int64
	// path, files and fromImage are those of a volume_path.
	path, files string
	fromImage   bool
}

func (m *mount) check() error {
	m.target = path.Clean("/" + m.target)
	switch {
	case m.target == "/":
		return errors.New("a volume cannot cover the root of the container")
	case strings.HasSuffix(m.source, "docker.sock") || strings.HasSuffix(m.source, "podman.sock"):
		return fmt.Errorf("%s cannot be mounted: there is no Docker API on this machine; use the agent's HTTP API", m.source)
	}
	return nil
}

// parseVolume reads "source:target[:options]", or "target" for one of the run's own.
func parseVolume(text string) (mount, error) {
	parts := strings.Split(text, ":")
	m := mount{source: parts[0], make: true}
	switch len(parts) {
	case 1:
		m = mount{kind: kindOwn, target: parts[0]}
	case 3:
		for option := range strings.SplitSeq(parts[2], ",") {
			if err := m.option(option); err != nil {
				return m, fmt.Errorf("volume %q: %w", text, err)
			}
		}
		fallthrough
	case 2:
		m.target = parts[1]
	default:
		return m, fmt.Errorf("volume %q is not of the form source:target[:options]", text)
	}
	if len(parts) > 1 && (parts[0] == "" || parts[1] == "") || m.target == "" {
		return m, fmt.Errorf("volume %q is not of the form source:target[:options]", text)
	}
	return m, m.check()
}

func (m *mount) option(name string) error {
	switch name {
	case "ro", "readonly":
		m.readOnly = true
	case "noexec":
		m.noExec = true
	case "shared", "rshared":
		m.propagation = "shared"
	case "private", "rprivate":
		m.propagation = "private"
	case "z", "Z":
		m.relabel = true
	case "", "rw", "slave", "rslave", "cached", "delegated", "consistent", "nocopy", "bind", "rbind", "exec", "nosuid", "nodev":
	default:
		return fmt.Errorf("unknown option %q", name)
	}
	return nil
}

// parseTmpfs reads "target[:size=64m,mode=1777]".
func parseTmpfs(text string) (mount, error) {
	target, options, _ := strings.Cut(text, ":")
	m := mount{kind: kindTmpfs, target: target}
	for option := range strings.SplitSeq(options, ",") {
		name, value, has := strings.Cut(option, "=")
		var err error
		switch {
		case name == "size" && has:
			m.sizeBytes, err = parseSize(value)
		case name == "mode" && has:
			m.mode, err = strconv.ParseInt(value, 8, 32)
		default:
			err = m.option(option)
		}
		if err != nil {
			return m, fmt.Errorf("tmpfs %q: %w", text, err)
		}
	}
	return m, m.check()
}

// parseMount reads a mount block.
func parseMount(b *settings.Block) (mount, error) {
	m := mount{source: b.String("source"), readOnly: b.Bool("readonly")}
	m.target = b.String("target")
	if other := b.String("destination"); m.target == "" {
		m.target = other
	}
	typ := b.String("type")
	if o := b.Block("bind_options"); o != nil {
		if err := m.option(o.String("propagation")); err != nil {
			return m, fmt.Errorf("mount %s: propagation: %w", m.target, err)
		}
	}
	if o := b.Block("tmpfs_options"); o != nil {
		var err error
		if m.sizeBytes, err = parseSize(o.Text("size")); err != nil {
			return m, fmt.Errorf("mount %s: size: %w", m.target, err)
		}
		m.mode = o.Int("mode")
	}
	if o := b.Block("volume_options"); o != nil {
		o.Set("no_copy")
		o.Set("labels")
		if c := o.Block("driver_config"); c != nil && (c.Set("name") || c.Set("options")) {
			return m, fmt.Errorf("mount %s: volume drivers are not supported: use a volume block of the group, and volume_mount", m.target)
		}
	}
	if m.target == "" {
		return m, errors.New("mount: target must be set")
	}
	switch typ {
	case "bind":
		if m.source == "" {
			return m, fmt.Errorf("mount %s: source must be set", m.target)
		}
	case "", "volume":
		m.kind = kindVolume
		if m.source == "" {
			m.kind = kindOwn
		}
	case "tmpfs":
		m.kind = kindTmpfs
	default:
		return m, fmt.Errorf("mount %s: type %q is not bind, volume or tmpfs", m.target, typ)
	}
	return m, m.check()
}

// parseSize reads bytes, also as "64m" or "1gb".
func parseSize(text string) (int64, error) {
	number := strings.TrimSuffix(strings.TrimSuffix(strings.ToLower(strings.TrimSpace(text)), "b"), "i")
	if number == "" {
		return 0, nil
	}
	shift := 0
	if unit := strings.IndexByte("kmgt", number[len(number)-1]); unit >= 0 {
		shift, number = 10*(unit+1), number[:len(number)-1]
	}
	n, err := strconv.ParseInt(strings.TrimSpace(number), 10, 64)
	if err != nil || n < 0 || n > 1<<62>>shift {
		return 0, fmt.Errorf("%q is not a size such as 67108864 or \"64m\"", text)
	}
	return n << shift, nil
}
