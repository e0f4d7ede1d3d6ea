package device

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/drivers/device/cdi"
	"github.com/steppe-project/steppe/drivers/device/kubelet"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
)

// NVIDIA's device plugin only lists the GPUs in an environment variable, and expects NVIDIA's container runtime to set them up.
// These constants are used to translate that list to CDI device names.
const (
	nvidiaVariable = "NVIDIA_VISIBLE_DEVICES"
	nvidiaKind     = "nvidia.com/gpu"
)

// Reservation holds the settings that a driver needs to give a task its devices.
type Reservation struct {
	plugins.Reservation
	// Edits is for TaskConfig.ContainerEdits.
	Edits []byte
	// Partial is true if the CDI files ask for something that the driver does not support, such as hooks.
	Partial bool
}

// Reserve prepares the devices that the scheduler has granted to a task. edits says whether the task's driver has
// Capabilities.ContainerEdits.
func (s *Set) Reserve(ctx context.Context, granted []*model.AllocatedDeviceResource, edits bool) (*Reservation, error) {
	out := &Reservation{Reservation: plugins.Reservation{Env: map[string]string{}}}
	catalog, asks, err := s.route(ctx, granted)
	if err != nil {
		return nil, err
	}
	names := asks.described
	for _, p := range slices.SortedFunc(maps.Keys(asks.of), func(a, b *plugin) int { return strings.Compare(a.name, b.name) }) {
		r, named, err := p.prepare(ctx, asks.of[p])
		if err != nil {
			return nil, err
		}
		out.add(r)
		names = append(names, named...)
		if list := r.Env[nvidiaVariable]; edits && len(r.Devices)+len(named) == 0 && !slices.Contains([]string{"", "void", "none"}, list) {
			cards, err := nvidiaNames(catalog, list)
			if err != nil {
				return nil, fmt.Errorf("device plugin %s: %w", p.name, err)
			}
			names = append(names, cards...)
		}
	}
	if len(names) == 0 {
		return out, nil
	}
	e, err := catalog.Edits(names)
	if err != nil {
		return nil, err
	}
	if !edits {
		out.add(&e.Plain)
		out.Partial = e.Partial
		return out, nil
	}
	maps.Copy(out.Env, e.Plain.Env)
	out.Edits, err = json.Marshal(e.Spec)
	return out, err
}

// ReserveAgain tells the programs, which restart with the agent, of a running task's devices. Kubernetes' plugins are not told,
// because they may reset a device that they prepare.
func (s *Set) ReserveAgain(ctx context.Context, granted []*model.AllocatedDeviceResource) error {
	_, err := s.Reserve(ctx, seq.Select(granted, func(d *model.AllocatedDeviceResource) bool { return d.Name != kubelet.Name }), false)
	return err
}

func (r *Reservation) add(more *plugins.Reservation) {
	maps.Copy(r.Env, more.Env)
	r.Mounts = append(r.Mounts, more.Mounts...)
	r.Devices = append(r.Devices, more.Devices...)
}

// asks groups a task's devices by their source. Each plugin gets a single request for all of its devices, because it lists them
// in one environment variable.
type asks struct {
	of        map[*plugin][]string
	described []string // CDI names
}

// route finds the plugin or CDI file that provides each of a task's devices. It waits for those that are still starting.
func (s *Set) route(ctx context.Context, granted []*model.AllocatedDeviceResource) (*cdi.Catalog, asks, error) {
	for {
		s.mu.Lock()
		catalog, changed := s.catalog, s.changed
		found, err := s.sources(granted)
		starting := catalog == nil || err != nil && slices.ContainsFunc(s.plugins, (*plugin).starting)
		s.mu.Unlock()
		if !starting {
			return catalog, found, err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, asks{}, ctx.Err()
		}
	}
}

// sources makes one attempt to find the source of each granted device, for route. The caller holds mu.
func (s *Set) sources(granted []*model.AllocatedDeviceResource) (asks, error) {
	found := asks{of: map[*plugin][]string{}}
	for _, want := range granted {
		if p, _ := s.owner(want.Vendor, want.Type, want.Name); p != nil {
			found.of[p] = append(found.of[p], want.DeviceIDs...)
			continue
		}
		for _, id := range want.DeviceIDs {
			name := ""
			if s.catalog != nil && want.Name == cdi.Name {
				name = s.catalog.Qualified(want.Vendor, want.Type, id)
			}
			if name == "" {
				return asks{}, fmt.Errorf("no CDI file or device plugin of this node offers device %s of %s any more: see steppe node status",
					id, label(want.Vendor, want.Type, want.Name))
			}
			if err := s.heldAsOther(name); err != nil {
				return asks{}, fmt.Errorf("device %s: %w", name, err)
			}
			found.described = append(found.described, name)
		}
	}
	return found, nil
}

// nvidiaNames translates a value of nvidiaVariable to CDI names.
func nvidiaNames(catalog *cdi.Catalog, list string) ([]string, error) {
	var names []string
	for id := range strings.SplitSeq(list, ",") {
		id = strings.TrimPrefix(strings.TrimSpace(id), nvidiaKind+"=")
		name := catalog.Qualified("nvidia", "gpu", id)
		if name == "" {
			return nil, fmt.Errorf("no CDI file describes %s=%s: run nvidia-ctk cdi generate --output=/etc/cdi/nvidia.yaml on the node", nvidiaKind, id)
		}
		names = append(names, name)
	}
	return names, nil
}
