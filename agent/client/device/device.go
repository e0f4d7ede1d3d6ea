// Package device gathers a node's devices, from CDI files, the device plugins of the plugin directory and those written for
// Kubernetes, and reserves them for tasks.
//
// Invariants:
//   - Nothing here stops a task. The devices of a plugin that fails stay listed as unhealthy, also over a restart of
//     the agent, until its plugin block is removed.
//   - A vendor's type of device comes from a plugin or from CDI files, never from both, so no card counts twice.
//   - A card that a task has is given to no other, whatever a changed CDI file calls it.
//   - Only the scheduler's grant selects devices. Nothing of a job's environment or config is read.
//
// Example:
//
//	set := device.New(device.Config{CDIDirs: cdi.DefaultDirs, Changed: describeNode, Logger: log})
//	go set.Run(ctx)
//	groups, problems := set.Fingerprint()
//	reserved, err := set.Reserve(ctx, granted, true)
package device

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/steppe-project/steppe/drivers/device/cdi"
	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
	"github.com/steppe-project/steppe/plugins/host"
)

// defaultPatience is how long a plugin may take for its first fingerprint, or for a reservation.
const defaultPatience = 30 * time.Second

// Config says where a node's devices come from.
type Config struct {
	CDIDirs []string
	// KubeletDir is where Kubernetes' device plugins register. If it is empty, none can.
	KubeletDir string
	// Programs holds every program that has a plugin block, by name, whether it exists or not.
	Programs map[string]host.SupervisorConfig
	// Plugins names the programs that have identified themselves as device plugins. Programs that did so before the agent's
	// restart are run too.
	Plugins []string
	// File is where each plugin's last reported devices are saved.
	File string
	// Patience bounds the wait for a plugin's answer; 0 means 30 seconds.
	Patience time.Duration
	// Changed is called when Fingerprint may have changed.
	Changed func()
	Logger  *slog.Logger
}

// Set holds the devices of a node.
type Set struct {
	cfg    Config
	ready  chan struct{}
	saving sync.Mutex

	mu        sync.Mutex
	plugins   []*plugin    // sorted by name; replaced, never changed in place
	catalog   *cdi.Catalog // nil until the files have been read
	described []*plugins.DeviceGroup
	changed   chan struct{} // closed and replaced with every change
	// held has the CDI devices of the running tasks, by task. heldBefore has the same, as the agent's previous run saved it.
	held       map[string]*holdings
	heldBefore map[string]holdings
	// kubeletProblem says why Kubernetes' plugins cannot register.
	kubeletProblem string
}

// New returns a Set. Nothing runs until Run is called.
func New(cfg Config) *Set {
	cfg.Patience = cmp.Or(cfg.Patience, defaultPatience)
	s := &Set{cfg: cfg, ready: make(chan struct{}), changed: make(chan struct{}), held: map[string]*holdings{}}
	s.loadHeld()
	var saved map[string][]*plugins.DeviceGroup
	data, err := os.ReadFile(cfg.File)
	if err == nil {
		err = json.Unmarshal(data, &saved)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		cfg.Logger.Warn("the record of the plugins' devices is damaged, and they are listed once their plugins run", "file", cfg.File, "error", err)
	}
	for _, name := range seq.SortedKeys(cfg.Programs) {
		if len(saved[name]) > 0 || slices.Contains(cfg.Plugins, name) {
			s.plugins = append(s.plugins, &plugin{set: s, name: name, supervisor: host.NewSupervisor(cfg.Programs[name]), groups: clean(saved[name])})
		}
	}
	for name, groups := range saved {
		if isResource(name) && cfg.KubeletDir != "" {
			s.plugins = append(s.plugins, &plugin{set: s, name: name, groups: clean(groups), absentSince: time.Now()})
		}
	}
	slices.SortFunc(s.plugins, func(a, b *plugin) int { return cmp.Compare(a.name, b.name) })
	return s
}

func (s *Set) all() []*plugin {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.plugins
}

// programs returns the plugins of the plugin directory.
func (s *Set) programs() []*plugin {
	return seq.Select(s.all(), func(p *plugin) bool { return p.supervisor != nil })
}

// Run watches the CDI files and runs the plugins until ctx ends. It then stops the plugins' processes.
func (s *Set) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	if s.cfg.KubeletDir != "" {
		wg.Go(func() { s.serveKubelet(ctx) })
	}
	for _, p := range s.programs() {
		wg.Go(func() {
			if err := p.supervisor.Run(ctx); err != nil {
				s.cfg.Logger.Warn("a device plugin did not stop cleanly", "plugin", p.name, "error", err)
			}
		})
		wg.Go(func() { p.run(ctx) })
	}
	cdi.Watch(ctx, s.cfg.CDIDirs, s.readFiles)
	wg.Wait()
	return nil
}

func (s *Set) readFiles(c *cdi.Catalog) {
	groups := c.Groups()
	s.update(func() {
		for _, problem := range c.Problems {
			if s.catalog == nil || !slices.Contains(s.catalog.Problems, problem) {
				s.cfg.Logger.Warn("a CDI file cannot be used", "error", problem)
			}
		}
		s.catalog, s.described = c, groups
	})
}

// Ready is closed once the CDI files have been read, and every program has reported or failed. Kubernetes' plugins are not
// waited for, because they run as tasks.
func (s *Set) Ready() <-chan struct{} { return s.ready }

// update makes a change under the lock, and announces it.
func (s *Set) update(change func()) {
	s.mu.Lock()
	change()
	select {
	case <-s.ready:
	default:
		if s.catalog != nil && !slices.ContainsFunc(s.plugins, func(p *plugin) bool { return p.supervisor != nil && p.starting() }) {
			close(s.ready)
		}
	}
	close(s.changed)
	s.changed = make(chan struct{})
	s.mu.Unlock()
	s.cfg.Changed()
}

// save records the plugins' devices for the agent's next run.
func (s *Set) save() {
	s.saving.Lock()
	defer s.saving.Unlock()
	all := map[string][]*plugins.DeviceGroup{}
	s.mu.Lock()
	for _, p := range s.plugins {
		all[p.name] = p.groups
	}
	s.mu.Unlock()
	data, err := json.Marshal(all)
	if err == nil {
		err = durable.WriteFile(s.cfg.File, data, 0o600)
	}
	if err != nil {
		s.cfg.Logger.Warn("cannot record the plugins' devices", "error", err)
	}
}

// Fingerprint returns the node's devices, and a line for each plugin or file that does not work.
func (s *Set) Fingerprint() (groups []*model.NodeDeviceResource, problems []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.plugins {
		why := p.failure
		if p.starting() {
			why = "device plugin " + p.name + " is starting"
		} else if why != "" {
			problems = append(problems, why)
		}
		for _, g := range p.groups {
			if first, _ := s.owner(g.Vendor, g.Type, g.Name); first == p {
				groups = append(groups, toModel(g, why))
			} else {
				problems = append(problems, "device plugins "+first.name+" and "+p.name+" both offer "+label(g.Vendor, g.Type, g.Name)+": remove one")
			}
		}
	}
	for _, g := range s.described {
		if !slices.ContainsFunc(s.plugins, func(p *plugin) bool { return p.mayOffer(g.Vendor, g.Type) }) {
			groups = append(groups, s.describe(g))
		}
	}
	if s.catalog != nil {
		problems = append(problems, s.catalog.Problems...)
	}
	if s.kubeletProblem != "" {
		problems = append(problems, s.kubeletProblem)
	}
	return groups, problems
}

// describe converts a device group from the CDI files to the model's type. The caller holds mu.
func (s *Set) describe(g *plugins.DeviceGroup) *model.NodeDeviceResource {
	out := toModel(g, "")
	for _, d := range out.Instances {
		if err := s.heldAsOther(s.catalog.Qualified(g.Vendor, g.Type, d.ID)); err != nil {
			d.Healthy = false
			d.HealthDescription = err.Error()
		}
	}
	return out
}

// owner returns the plugin that offers a device group, or nil. The caller holds mu.
func (s *Set) owner(vendor, kind, name string) (*plugin, *plugins.DeviceGroup) {
	for _, p := range s.plugins {
		for _, g := range p.groups {
			if g.Vendor == vendor && g.Type == kind && g.Name == name {
				return p, g
			}
		}
	}
	return nil, nil
}

// Trouble returns the reason why one of a task's assigned devices is unhealthy, or "" if none is. The channel is closed when
// the result may have changed.
func (s *Set) Trouble(granted []*model.AllocatedDeviceResource) (why string, changed <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, want := range granted {
		p, group := s.owner(want.Vendor, want.Type, want.Name)
		for _, g := range s.described {
			if p == nil && g.Vendor == want.Vendor && g.Type == want.Type && g.Name == want.Name {
				group = g
			}
		}
		for _, id := range want.DeviceIDs {
			if why := trouble(p, group, id); why != "" {
				return "Device " + id + " of " + label(want.Vendor, want.Type, want.Name) + " is unhealthy: " + why, s.changed
			}
		}
	}
	return "", s.changed
}

// trouble says what is wrong with one device. Its plugin and group may be nil.
func trouble(p *plugin, g *plugins.DeviceGroup, id string) string {
	if p != nil && p.failure != "" {
		return p.failure
	}
	for _, d := range cmp.Or(g, &plugins.DeviceGroup{}).Devices {
		switch {
		case d.ID == id && d.Healthy:
			return ""
		case d.ID == id:
			return cmp.Or(d.Description, "its plugin gives no reason")
		}
	}
	return "no CDI file or device plugin offers it any more"
}

func label(vendor, kind, name string) string { return vendor + "/" + kind + "/" + name }

// toModel converts a device group to the model's type. If failure is set, all of the group's devices are marked unhealthy with that reason.
func toModel(g *plugins.DeviceGroup, failure string) *model.NodeDeviceResource {
	out := &model.NodeDeviceResource{Vendor: g.Vendor, Type: g.Type, Name: g.Name, Attributes: map[string]*model.Attribute{}}
	for name, a := range g.Attributes {
		out.Attributes[name] = &model.Attribute{FloatVal: a.Float, IntVal: a.Int, StringVal: a.String, BoolVal: a.Bool, Unit: a.Unit}
	}
	for _, d := range g.Devices {
		one := &model.NodeDevice{ID: d.ID, Healthy: d.Healthy && failure == "", HealthDescription: cmp.Or(failure, d.Description)}
		if d.PCIBusID != "" {
			one.Locality = &model.NodeDeviceLocality{PciBusID: d.PCIBusID}
		}
		out.Instances = append(out.Instances, one)
	}
	return out
}
