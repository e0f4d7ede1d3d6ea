package cdi

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/opencontainers/runtime-spec/specs-go"
	library "tags.cncf.io/container-device-interface/pkg/cdi"

	"github.com/steppe-project/steppe/plugins"
)

// Edits holds the changes to a container that a task needs to use some devices.
type Edits struct {
	// Spec holds all edits, as a partial OCI runtime configuration.
	Spec *specs.Spec
	// Plain holds the environment variables, and the mounts and device files that every driver supports.
	Plain plugins.Reservation
	// Partial is true if the devices need something that Plain cannot express, such as a hook.
	Partial bool
}

// Edits returns what a task needs for the devices with these qualified names. It fails if the machine lacks a file
// that they refer to.
func (c *Catalog) Edits(names []string) (*Edits, error) {
	all := &library.ContainerEdits{}
	seen := map[*library.Spec]bool{}
	for _, name := range names {
		d := c.devices[name]
		if d == nil {
			return nil, fmt.Errorf("no CDI file describes %s", name)
		}
		own := &library.ContainerEdits{}
		if !seen[d.GetSpec()] {
			seen[d.GetSpec()] = true
			own.Append(&library.ContainerEdits{ContainerEdits: &d.GetSpec().ContainerEdits})
		}
		own.Append(&library.ContainerEdits{ContainerEdits: &d.ContainerEdits})
		if err := check(own); err != nil {
			return nil, fmt.Errorf("CDI file %s: %w", d.GetSpec().GetPath(), err)
		}
		all.Append(own)
	}
	e := &Edits{Spec: &specs.Spec{Process: &specs.Process{}, Linux: &specs.Linux{}}}
	if err := all.Apply(e.Spec); err != nil {
		return nil, err
	}
	e.flatten(all)
	return e, nil
}

// check returns an error for edits that the drivers do not support, and for files that are missing, for example after a GPU driver upgrade.
func check(e *library.ContainerEdits) error {
	if e.IntelRdt != nil || len(e.NetDevices) > 0 {
		return errors.New("intelRdt and netDevices are not supported")
	}
	var paths []string
	for _, n := range e.DeviceNodes {
		if n.Type == "p" {
			return fmt.Errorf("%s is a pipe, which is not supported as a device: mount it", n.Path)
		}
		if n.Type == "" || n.Major == 0 { // with a type and device numbers, the host's file is not needed
			paths = append(paths, cmp.Or(n.HostPath, n.Path))
		}
	}
	for _, m := range e.Mounts {
		if isBind(m.Type, m.Options) {
			paths = append(paths, m.HostPath)
		}
	}
	for _, h := range e.Hooks {
		switch h.HookName {
		case library.PoststopHook:
			return errors.New("poststop hooks are not supported")
		case library.StartContainerHook: // this hook's path is inside the container
		default:
			paths = append(paths, h.Path)
		}
	}
	for _, path := range paths {
		if _, err := os.Stat(path); err != nil {
			return fmt.Errorf("%s: %w: load the device's driver, or generate the file again", path, errors.Unwrap(err))
		}
	}
	return nil
}

func hasBindOption(options []string) bool {
	return slices.Contains(options, "bind") || slices.Contains(options, "rbind")
}

func isBind(kind string, options []string) bool {
	return kind == "" || kind == "bind" || hasBindOption(options)
}

// flatten fills in Plain and Partial. It also adds the mount option that runtimes need to recognize each bind mount.
func (e *Edits) flatten(all *library.ContainerEdits) {
	e.Plain.Env = map[string]string{}
	for _, kv := range e.Spec.Process.Env {
		name, value, _ := strings.Cut(kv, "=")
		e.Plain.Env[name] = value
	}
	e.Partial = e.Spec.Hooks != nil || len(e.Spec.Process.User.AdditionalGids) > 0
	for i, m := range e.Spec.Mounts {
		if !isBind(m.Type, m.Options) {
			e.Partial = true
			continue
		}
		if !hasBindOption(m.Options) {
			e.Spec.Mounts[i].Options = append(slices.Clone(m.Options), "rbind")
		}
		e.Plain.Mounts = append(e.Plain.Mounts, &plugins.Mount{HostPath: m.Source, TaskPath: m.Destination, ReadOnly: slices.Contains(m.Options, "ro")})
	}
	if all.ContainerEdits == nil {
		return
	}
	for _, n := range all.DeviceNodes {
		listed := slices.ContainsFunc(e.Plain.Devices, func(d *plugins.DeviceNode) bool { return d.TaskPath == n.Path })
		if !listed && n.Permissions != library.NoPermissions {
			node := &plugins.DeviceNode{HostPath: cmp.Or(n.HostPath, n.Path), TaskPath: n.Path, Permissions: cmp.Or(n.Permissions, "rwm")}
			e.Plain.Devices = append(e.Plain.Devices, node)
		}
	}
}
