package device

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/steppe-project/steppe/drivers/device/kubelet"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/plugins"
	"github.com/steppe-project/steppe/plugins/host"
)

// retryPause is the delay before a plugin whose fingerprints have failed is asked again.
const retryPause = 5 * time.Second

// plugin is one device plugin: a program of the plugin directory, or one resource of a plugin for Kubernetes.
type plugin struct {
	set        *Set
	name       string
	supervisor *host.Supervisor // nil for Kubernetes' plugins
	following  sync.Mutex       // held while a registration is followed

	// The Set's lock guards these.
	groups   []*plugins.DeviceGroup // its last fingerprint; immutable
	reported bool                   // it has sent a fingerprint since the agent started
	failure  string                 // why it does not work; "" if it does
	users    int                    // running tasks that have its devices

	// It also guards these, which only Kubernetes' plugins have.
	link        *kubelet.Plugin // the present registration, or nil
	stopLink    func()
	absentSince time.Time
}

func (p *plugin) starting() bool { return !p.reported && p.failure == "" }

// mayOffer reports whether the plugin has devices of a vendor and type, or has not reported its devices yet.
func (p *plugin) mayOffer(vendor, kind string) bool {
	if p.supervisor != nil && p.starting() && len(p.groups) == 0 {
		return true
	}
	return slices.ContainsFunc(p.groups, func(g *plugins.DeviceGroup) bool { return g.Vendor == vendor && g.Type == kind })
}

// fail marks the plugin's devices as unhealthy. Later failures do not replace the first error message until the plugin has
// reported again, because every change of the node causes a write on the servers.
func (p *plugin) fail(err error) {
	p.set.update(func() {
		if p.failure == "" {
			p.failure = fmt.Sprintf("device plugin %s does not work: %.300s", p.name, strings.Join(strings.Fields(err.Error()), " "))
			p.set.cfg.Logger.Warn("a device plugin does not work", "plugin", p.name, "error", err)
		}
	})
}

// run follows the fingerprints of the plugin's processes until ctx ends.
func (p *plugin) run(ctx context.Context) {
	for ctx.Err() == nil {
		changed := p.supervisor.Changed()
		status := p.supervisor.Status()
		if !status.Up {
			if status.Err != nil && ctx.Err() == nil {
				p.fail(status.Err)
			}
			select {
			case <-changed:
			case <-ctx.Done():
			}
			continue
		}
		err := p.follow(ctx)
		if ctx.Err() != nil {
			return
		}
		p.fail(err)
		select {
		case <-changed:
		case <-time.After(retryPause):
		case <-ctx.Done():
		}
	}
}

// instance waits for the plugin's process.
func (p *plugin) instance(ctx context.Context) (*host.Instance, error) {
	inst, err := p.supervisor.Instance(ctx)
	if err == nil && inst.Device == nil {
		return nil, errors.New("its program is no longer a device plugin: restart the agent")
	}
	return inst, err
}

// follow applies the fingerprints that one plugin process sends, and returns the error that ended the stream.
func (p *plugin) follow(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	silent := time.AfterFunc(p.set.cfg.Patience, func() {
		p.fail(fmt.Errorf("it has listed no devices within %v", p.set.cfg.Patience))
	})
	defer silent.Stop()
	inst, err := p.instance(ctx)
	if err != nil {
		return err
	}
	fingerprints, err := inst.Device.Fingerprint(ctx)
	if err != nil {
		return fmt.Errorf("listing its devices: %w", err)
	}
	for groups := range fingerprints {
		silent.Stop()
		p.report(clean(groups))
	}
	return errors.New("it has crashed, or stopped listing its devices")
}

func (p *plugin) report(groups []*plugins.DeviceGroup) {
	same := false
	p.set.update(func() {
		same = reflect.DeepEqual(groups, p.groups)
		p.groups = groups
		p.reported = true
		p.failure = ""
	})
	if !same {
		p.set.save()
	}
}

// clean sorts a fingerprint, so that a different order does not cause a node update. It removes duplicate devices, which the
// scheduler would grant twice, and numbers that JSON cannot encode.
func clean(groups []*plugins.DeviceGroup) []*plugins.DeviceGroup {
	byLabel := map[string]*plugins.DeviceGroup{}
	for _, g := range groups {
		if g == nil {
			continue
		}
		if first := byLabel[label(g.Vendor, g.Type, g.Name)]; first != nil {
			first.Devices = append(first.Devices, g.Devices...)
		} else {
			byLabel[label(g.Vendor, g.Type, g.Name)] = g
		}
	}
	var out []*plugins.DeviceGroup
	for _, name := range seq.SortedKeys(byLabel) {
		g := byLabel[name]
		g.Devices = slices.DeleteFunc(g.Devices, func(d *plugins.DetectedDevice) bool { return d == nil })
		slices.SortStableFunc(g.Devices, func(a, b *plugins.DetectedDevice) int { return cmp.Compare(a.ID, b.ID) })
		g.Devices = slices.CompactFunc(g.Devices, func(a, b *plugins.DetectedDevice) bool { return a.ID == b.ID })
		maps.DeleteFunc(g.Attributes, func(_ string, a plugins.Attribute) bool { return a.Float != nil && !isFinite(*a.Float) })
		out = append(out, g)
	}
	return out
}

func isFinite(f float64) bool { return !math.IsNaN(f) && !math.IsInf(f, 0) }

// prepare asks the plugin to prepare devices. It also returns the CDI devices that the plugin names.
func (p *plugin) prepare(ctx context.Context, ids []string) (*plugins.Reservation, []string, error) {
	if p.supervisor == nil {
		return p.allocate(ctx, ids)
	}
	r, err := p.reserve(ctx, ids)
	return r, nil, err
}

// reserve asks a program to prepare devices. If it does not answer, its process is restarted.
func (p *plugin) reserve(ctx context.Context, ids []string) (*plugins.Reservation, error) {
	patience := p.set.cfg.Patience
	call, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if status := p.supervisor.Status(); !status.Up && status.Err != nil {
		return nil, fmt.Errorf("device plugin %s does not run: %w", p.name, status.Err)
	}
	inst, err := p.instance(call)
	if err != nil {
		return nil, fmt.Errorf("device plugin %s does not run: %w", p.name, err)
	}
	r, err := inst.Device.Reserve(call, ids)
	if err == nil {
		return r, nil
	}
	if deadline, _ := call.Deadline(); ctx.Err() == nil && !time.Now().Before(deadline) {
		err = fmt.Errorf("it has not answered within %v, and is restarted", patience)
		p.fail(err)
		err = errors.Join(err, inst.Stop(ctx))
	}
	return nil, fmt.Errorf("device plugin %s: %w", p.name, err)
}
