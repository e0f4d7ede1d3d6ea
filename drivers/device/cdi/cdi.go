// Package cdi offers the devices described in Container Device Interface (CDI) files, which NVIDIA's and AMD's tools write. It
// can safely run inside the agent process, because only root can write those files.
//
// Invariants:
//   - A broken file is named in Problems, and hides no device of another file.
//   - A card that has several names is offered once.
//   - A Catalog never changes.
//
// Example:
//
//	go cdi.Watch(ctx, cdi.DefaultDirs, func(c *cdi.Catalog) { offer(c.Groups()) })
//	edits, err := cdi.Read(cdi.DefaultDirs).Edits([]string{"nvidia.com/gpu=0"})
package cdi

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	library "tags.cncf.io/container-device-interface/pkg/cdi"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/devicename"
	"github.com/steppe-project/steppe/plugins"
)

const (
	// Name is the label of the plugin block. It is also the model of every device, because CDI files name none.
	Name = "cdi"
	// allName is the conventional name for all devices of a kind together.
	allName = "all"
	// maxFileBytes limits the size of a CDI file. It is far above the size of NVIDIA's file for eight GPUs.
	maxFileBytes = 4 << 20
)

// DefaultDirs are the standard directories. A later directory overrides the devices of an earlier one.
var DefaultDirs = []string{"/etc/cdi", "/var/run/cdi"}

// Dirs returns the directories that the configuration of the plugin block names.
func Dirs(config map[string]any) ([]string, error) {
	value, set := config["spec_dirs"]
	if !set {
		return DefaultDirs, nil
	}
	var dirs []string
	data, err := json.Marshal(value)
	if err != nil || json.Unmarshal(data, &dirs) != nil || slices.ContainsFunc(dirs, func(d string) bool { return !filepath.IsAbs(d) }) {
		return nil, fmt.Errorf(`plugin "cdi": spec_dirs must be a list of absolute paths, such as ["/etc/cdi"], but is %v`, value)
	}
	return dirs, nil
}

// Catalog is the content of the CDI files at one moment.
type Catalog struct {
	// Problems has a line for each file that cannot be used in full.
	Problems []string

	files   int
	devices map[string]*library.Device // by qualified name, such as nvidia.com/gpu=0
}

// Read reads the files in dirs. A missing directory counts as empty.
func Read(dirs []string) *Catalog {
	c := &Catalog{devices: map[string]*library.Device{}}
	for priority, dir := range dirs {
		entries, err := os.ReadDir(dir)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			c.Problems = append(c.Problems, fmt.Sprintf("CDI directory %s cannot be read: %v", dir, err))
		}
		for _, e := range entries {
			if ext := filepath.Ext(e.Name()); ext != ".json" && ext != ".yaml" {
				continue
			}
			c.files++
			path := filepath.Join(dir, e.Name())
			if err := c.add(path, priority); err != nil {
				c.Problems = append(c.Problems, fmt.Sprintf("CDI file %s: %.300s", path, strings.Join(strings.Fields(err.Error()), " ")))
			}
		}
	}
	return c
}

func (c *Catalog) add(path string, priority int) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	if !info.Mode().IsRegular() || info.Size() > maxFileBytes { // reading a pipe would never end
		return fmt.Errorf("it is not a regular file of at most %d MiB", maxFileBytes>>20)
	}
	spec, err := parse(path, priority)
	if err != nil {
		return err
	}
	var conflict error
	for _, d := range spec.Devices {
		device := spec.GetDevice(d.Name)
		name := device.GetQualifiedName()
		if other := c.devices[name]; other != nil && other.GetSpec().GetPriority() == priority {
			conflict = fmt.Errorf("%s is taken from %s, which describes it too: remove one of the files", name, other.GetSpec().GetPath())
			continue
		}
		c.devices[name] = device
	}
	return conflict
}

// parse reads one CDI file. It recovers from panics, because the library panics on an empty list entry, which must not crash the agent.
func parse(path string, priority int) (spec *library.Spec, err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("it cannot be read, probably because a list has an empty entry (%v)", cause)
		}
	}()
	spec, err = library.ReadSpec(path, priority)
	return spec, cmp.Or(errors.Unwrap(err), err) // the library's wrapper repeats the path
}

// Groups returns one group for each kind of device. It examines the machine to learn their health.
func (c *Catalog) Groups() []*plugins.DeviceGroup {
	kinds := map[string][]*library.Device{}
	for _, d := range c.devices {
		kinds[d.GetSpec().Kind] = append(kinds[d.GetSpec().Kind], d)
	}
	var out []*plugins.DeviceGroup
	for _, kind := range seq.SortedKeys(kinds) {
		vendor, class := devicename.Split(kind)
		g := &plugins.DeviceGroup{Vendor: vendor, Type: class, Name: Name, Attributes: map[string]plugins.Attribute{devicename.KindAttribute: {String: &kind}}}
		for _, d := range distinct(kinds[kind]) {
			found := &plugins.DetectedDevice{ID: d.Name, Healthy: true}
			if _, err := c.Edits([]string{d.GetQualifiedName()}); err != nil {
				found.Healthy = false
				found.Description = err.Error()
			}
			g.Devices = append(g.Devices, found)
		}
		out = append(out, g)
	}
	return out
}

// Qualified returns the CDI name of a device that Groups has offered. It is "" if no file has that device.
func (c *Catalog) Qualified(vendor, class, id string) string {
	for _, domain := range []string{vendor + ".com", vendor} {
		if name := domain + "/" + class + "=" + id; c.devices[name] != nil {
			return name
		}
	}
	return ""
}

// Identity returns a key that is the same for all names of one physical device, even across catalogs. It returns "" if no file
// defines the qualified name.
func (c *Catalog) Identity(name string) string {
	if d := c.devices[name]; d != nil {
		return identity(d)
	}
	return ""
}

// distinct returns each physical device of one kind once, sorted by name. If a device has several names it keeps the longest,
// which is the UUID, because an index may refer to a different card after a reboot.
func distinct(all []*library.Device) []*library.Device {
	slices.SortFunc(all, func(a, b *library.Device) int {
		return cmp.Or(b.GetSpec().GetPriority()-a.GetSpec().GetPriority(), len(b.Name)-len(a.Name), cmp.Compare(a.Name, b.Name))
	})
	var out []*library.Device
	seen := map[string]bool{}
	for _, d := range all {
		if id := identity(d); !seen[id] && (d.Name != allName || len(all) == 1) {
			seen[id] = true
			out = append(out, d)
		}
	}
	slices.SortFunc(out, func(a, b *library.Device) int { return cmp.Compare(a.Name, b.Name) })
	return out
}

// identity returns a key that is the same for all names of one physical device. It is based on the device files or, if there
// are none, on the container edits.
func identity(d *library.Device) string {
	var nodes []string
	for _, n := range d.ContainerEdits.DeviceNodes {
		if n.Major != 0 {
			nodes = append(nodes, fmt.Sprint(n.Type, n.Major, ":", n.Minor))
		} else {
			nodes = append(nodes, cmp.Or(n.HostPath, n.Path))
		}
	}
	if len(nodes) == 0 {
		edits, _ := json.Marshal(d.ContainerEdits) // plain data, which cannot fail
		return string(edits)
	}
	slices.Sort(nodes)
	return strings.Join(nodes, "\n")
}
