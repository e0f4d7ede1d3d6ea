package oci

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"

	devices "github.com/opencontainers/cgroups/devices/config"
	"github.com/opencontainers/runc/libcontainer/configs"
	"github.com/opencontainers/runc/libcontainer/specconv"
	"github.com/opencontainers/runtime-spec/specs-go"

	"github.com/steppe-project/steppe/drivers/entry"
	"github.com/steppe-project/steppe/plugins"
)

// Edits holds the additions to a task's container that its assigned devices need. A driver may remove mounts and hooks before it calls Apply.
type Edits struct {
	Mounts []*configs.Mount
	Hooks  configs.Hooks

	devices []*devices.Device
	rules   []*devices.Rule
	unowned []string // device files whose owner is left to the runtime
	groups  []uint32
}

// ReadEdits decodes a task's ContainerEdits. They come from the agent and never from the job, so they need no
// permission.
func ReadEdits(c *plugins.TaskConfig) (*Edits, error) {
	if len(c.ContainerEdits) == 0 {
		return &Edits{}, nil
	}
	in := &specs.Spec{Process: &specs.Process{}, Linux: &specs.Linux{}}
	if err := json.Unmarshal(c.ContainerEdits, in); err != nil {
		return nil, fmt.Errorf("the settings of the task's devices: %w", err)
	}
	cfg, err := specconv.CreateLibcontainerConfig(&specconv.CreateOpts{Spec: &specs.Spec{
		Root: &specs.Root{Path: "/"}, Mounts: in.Mounts, Hooks: in.Hooks, Linux: &specs.Linux{Devices: in.Linux.Devices},
	}})
	if err != nil {
		return nil, fmt.Errorf("the settings of the task's devices: %w", err)
	}
	e := &Edits{Mounts: cfg.Mounts, Hooks: cfg.Hooks, groups: in.Process.User.AdditionalGids}
	e.devices = cfg.Devices[len(cfg.Devices)-len(in.Linux.Devices):] // the standard devices come first
	for _, d := range in.Linux.Devices {
		if d.UID == nil {
			e.unowned = append(e.unowned, d.Path)
		}
	}
	if in.Linux.Resources == nil {
		return e, nil
	}
	for _, r := range in.Linux.Resources.Devices {
		if r.Allow && r.Access != "" && r.Type != "" && r.Major != nil && r.Minor != nil {
			rule := &devices.Rule{Type: devices.Type(r.Type[0]), Major: *r.Major, Minor: *r.Minor, Permissions: devices.Permissions(r.Access), Allow: true}
			e.rules = append(e.rules, rule)
		}
	}
	return e, nil
}

// Apply adds the edits to a container whose own mounts and limits are set.
func (e *Edits) Apply(s *entry.Spec) {
	cfg := s.Config
	cfg.Mounts = append(cfg.Mounts, e.Mounts...)
	for _, d := range e.devices {
		cfg.Devices = slices.DeleteFunc(cfg.Devices, func(other *devices.Device) bool { return other.Path == d.Path })
		cfg.Devices = append(cfg.Devices, d)
	}
	cfg.Cgroups.Devices = append(cfg.Cgroups.Devices, e.rules...)
	s.UserDevices = e.unowned
	for _, gid := range e.groups {
		if s.Image != nil {
			s.Image.Groups = append(s.Image.Groups, strconv.Itoa(int(gid)))
		} else {
			s.Groups = append(s.Groups, int(gid))
		}
	}
	for _, list := range e.Hooks {
		if len(list) > 0 {
			cfg.Hooks = e.Hooks
		}
	}
}
