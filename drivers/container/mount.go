package container

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/shim/settings"
	"github.com/steppe-project/steppe/internal/lazy"
)

// kind is the type of a mount.
type kind int

const (
	kindBind      kind = iota
	kindVolume         // a named volume on this machine
	kindAnonymous      // an anonymous volume, in the task's directory
	kindTmpfs
	kindPart // a path inside a volume of the group
	kindScratch
)

// mount is one entry of the settings volumes, mount, mounts or tmpfs.
type mount struct {
	kind   kind
	source string
	target string
	// flags are the mount(2) flags that the options have set.
	flags int
	// make is true if a missing source is created. That is so for entries of the volumes setting, but not for
	// mount blocks.
	make        bool
	noCopy      bool // an empty volume does not get the image's files
	shallow     bool // non-recursive: submounts of the source are left out
	relabel     bool // SELinux relabeling was requested with the option z or Z
	propagation int  // MS_SHARED, MS_SLAVE, MS_PRIVATE or 0
	// data holds the tmpfs options, each preceded by a comma.
	data string
	// ignored lists the settings that have no effect on this kind of mount, each preceded by a comma.
	ignored string
	// path, files and fromImage are the settings of a volume_path block.
	path, files string
	fromImage   bool
	// memoryBytes, if set, puts a scratch directory in memory.
	memoryBytes int64
}

func (m *mount) readOnly() bool { return m.flags&unix.MS_RDONLY != 0 }

func readOnlyFlag(set bool) int {
	if set {
		return unix.MS_RDONLY
	}
	return 0
}

// warnings returns a warning for each option that has no effect.
func (m *mount) warnings() (texts []string) {
	if m.relabel {
		texts = append(texts, fmt.Sprintf("the volume at %s is not relabelled: %s", m.target, noLabels))
	}
	if m.ignored != "" {
		texts = append(texts, fmt.Sprintf("mount %s: %s has no effect on a mount of this type", m.target, m.ignored[1:]))
	}
	return texts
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

// parseVolume reads "source:target[:options]", or "target" for an anonymous volume.
func parseVolume(text string) (mount, error) {
	parts := strings.Split(text, ":")
	m := mount{source: parts[0], make: true}
	switch len(parts) {
	case 1:
		m = mount{kind: kindAnonymous, target: parts[0]}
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

// tmpfsFlags are the defaults of a tmpfs, as in Docker.
const tmpfsFlags = unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOEXEC

const atimeFlags = unix.MS_NOATIME | unix.MS_RELATIME | unix.MS_STRICTATIME

// flagOptions maps each mount option to the flags that it clears and then sets. The last option wins.
var flagOptions = map[string]struct {
	clear, set int
	tmpfsOnly  bool
}{
	"ro": {set: unix.MS_RDONLY}, "readonly": {set: unix.MS_RDONLY}, "rw": {clear: unix.MS_RDONLY},
	"noexec": {set: unix.MS_NOEXEC}, "exec": {clear: unix.MS_NOEXEC},
	"nosuid": {set: unix.MS_NOSUID}, "suid": {unix.MS_NOSUID, 0, true},
	"nodev": {set: unix.MS_NODEV}, "dev": {unix.MS_NODEV, 0, true},
	"noatime": {atimeFlags, unix.MS_NOATIME, true}, "atime": {unix.MS_NOATIME, 0, true},
	"relatime": {atimeFlags, unix.MS_RELATIME, true}, "strictatime": {atimeFlags, unix.MS_STRICTATIME, true},
	"nodiratime": {0, unix.MS_NODIRATIME, true}, "diratime": {unix.MS_NODIRATIME, 0, true},
	"sync": {0, unix.MS_SYNCHRONOUS, true}, "async": {unix.MS_SYNCHRONOUS, 0, true},
}

var propagations = map[string]int{
	"shared": unix.MS_SHARED, "rshared": unix.MS_SHARED, "slave": unix.MS_SLAVE, "rslave": unix.MS_SLAVE,
	"private": unix.MS_PRIVATE, "rprivate": unix.MS_PRIVATE,
}

func (m *mount) option(name string) error {
	if o, known := flagOptions[name]; known && (!o.tmpfsOnly || m.kind == kindTmpfs) {
		m.flags = m.flags&^o.clear | o.set
		return nil
	}
	if p, known := propagations[name]; known {
		m.propagation = p
		return nil
	}
	switch name {
	case "z", "Z":
		m.relabel = true
	case "nocopy":
		m.noCopy = true
	case "bind", "rbind":
		m.shallow = name == "bind"
	case "", "defaults", "cached", "delegated", "consistent": // Docker's consistency options have no effect on Linux
	default:
		return fmt.Errorf("unknown option %q", name)
	}
	return nil
}

// tmpfsValue matches the options of a tmpfs that go to the kernel as they are.
var tmpfsValue = lazy.Regexp(`^(mode=0*[0-7]{1,4}|[ug]id=\d+|nr_(inodes|blocks)=\d+[kmgKMG]?|size=\d+%)$`)

// tmpfsOption applies one tmpfs option, which is either name=value or a flag.
func (m *mount) tmpfsOption(option string) error {
	name, value, has := strings.Cut(option, "=")
	switch {
	case !has:
		return m.option(option)
	case tmpfsValue().MatchString(option):
		m.data += "," + option
	case name == "size":
		size, err := parseSize(value)
		if size > 0 { // the kernel would take 0 for no limit at all
			m.data += fmt.Sprint(",size=", size)
		}
		return err
	default:
		return fmt.Errorf("%q is not an option such as size=64m, mode=1777, uid=1000, gid=1000 or nr_inodes=10k", option)
	}
	return nil
}

// parseTmpfs reads "target[:size=64m,mode=1777]".
func parseTmpfs(text string) (mount, error) {
	target, options, _ := strings.Cut(text, ":")
	m := mount{kind: kindTmpfs, target: target, flags: tmpfsFlags}
	for option := range strings.SplitSeq(options, ",") {
		if err := m.tmpfsOption(option); err != nil {
			return m, fmt.Errorf("tmpfs %q: %w", text, err)
		}
	}
	return m, m.check()
}

// parseMount reads a mount block.
func parseMount(b *settings.Block) (mount, error) {
	m := mount{
		source: b.String("source"), target: cmp.Or(b.String("target"), b.String("destination")),
		flags: readOnlyFlag(b.Bool("readonly")),
	}
	typ := cmp.Or(b.String("type"), "volume")
	switch {
	case typ == "bind":
	case typ == "volume" && m.source == "":
		m.kind = kindAnonymous
	case typ == "volume":
		m.kind = kindVolume
	case typ == "tmpfs":
		m.kind, m.flags = kindTmpfs, m.flags|tmpfsFlags
	}
	err := errors.Join(m.readBindOptions(b.Block("bind_options")), m.readTmpfsOptions(b.Block("tmpfs_options")), m.readVolumeOptions(b.Block("volume_options")))
	switch {
	case m.target == "":
		return m, errors.New("mount: target must be set")
	case err != nil:
		return m, fmt.Errorf("mount %s: %w", m.target, err)
	case m.kind == kindBind && typ != "bind":
		return m, fmt.Errorf("mount %s: type %q is not bind, volume or tmpfs", m.target, typ)
	case m.kind == kindBind && m.source == "":
		return m, fmt.Errorf("mount %s: source must be set", m.target)
	}
	return m, m.check()
}

func (m *mount) readBindOptions(o *settings.Block) error {
	if o == nil {
		return nil
	}
	if err := m.option(o.String("propagation")); err != nil {
		return fmt.Errorf("propagation: %w", err)
	}
	return nil
}

func (m *mount) readTmpfsOptions(o *settings.Block) error {
	if o == nil {
		return nil
	}
	if m.kind != kindTmpfs {
		m.ignored += ",tmpfs_options"
	}
	errs := []error{m.tmpfsOption("size=" + o.Text("size"))}
	for _, n := range [][2]string{{"mode", "mode=%o"}, {"uid", "uid=%d"}, {"gid", "gid=%d"}} {
		if value := o.Int(n[0]); value != 0 {
			errs = append(errs, m.tmpfsOption(fmt.Sprintf(n[1], value)))
		}
	}
	return errors.Join(errs...)
}

func (m *mount) readVolumeOptions(o *settings.Block) error {
	if o == nil {
		return nil
	}
	m.noCopy = o.Bool("no_copy")
	if o.Set("labels") {
		m.ignored += ",volume_options.labels"
	}
	if c := o.Block("driver_config"); c != nil && (c.Set("name") || c.Set("options")) {
		return errors.New("volume drivers are not supported: use a volume block of the group, and volume_mount")
	}
	return nil
}

// parseSize parses a number of bytes with an optional unit, such as "64m" or "1gb".
func parseSize(text string) (int64, error) {
	number := strings.TrimSuffix(strings.TrimSuffix(strings.ToLower(strings.TrimSpace(text)), "b"), "i")
	if number == "" {
		return 0, nil
	}
	shift := 0
	if unit := strings.IndexByte("kmgt", number[len(number)-1]); unit >= 0 {
		shift = 10 * (unit + 1)
		number = number[:len(number)-1]
	}
	n, err := strconv.ParseInt(strings.TrimSpace(number), 10, 64)
	if err != nil || n < 0 || n > 1<<62>>shift {
		return 0, fmt.Errorf("%q is not a size such as 67108864 or \"64m\"", text)
	}
	return n << shift, nil
}
