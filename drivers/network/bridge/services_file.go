package bridge

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/plugins"
)

// loadServices serves the catalogue that an earlier process saved. If there is none, it removes that process's
// leftovers.
func (d *Driver) loadServices() {
	if !isRoot() {
		return
	}
	s := &d.services
	s.mu.Lock()
	defer s.mu.Unlock()
	s.present = s.balancer.Present()
	if err := d.update(readServices(s.file.Path)); err != nil {
		d.log.Error("cannot serve the services of an earlier process", "error", err)
	}
}

// readServices sums up a file of updates in JSON, as far as it can be read.
func readServices(path string) *plugins.ServiceUpdate {
	data, _ := os.ReadFile(path) // without a file, there are no services
	sum, all := &plugins.ServiceUpdate{}, map[plugins.ServiceName]*plugins.Service{}
	for updates := json.NewDecoder(bytes.NewReader(data)); ; {
		var u plugins.ServiceUpdate
		if updates.Decode(&u) != nil || slices.Contains(u.Services, nil) {
			break
		}
		if u.Full {
			sum.Full, sum.Zones = true, u.Zones
		}
		if len(u.Members) > 0 {
			sum.Members = u.Members
		}
		sum.Range = cmp.Or(u.Range, sum.Range)
		for _, name := range u.Removed {
			delete(all, name)
		}
		for _, service := range u.Services {
			all[service.ServiceName] = service
		}
	}
	sum.Services = slices.Collect(maps.Values(all))
	return sum
}

// saveLoop writes the changes of the catalogue until ctx ends. It leaves a single update, because an earlier release reads no more.
func (d *Driver) saveLoop(ctx context.Context) {
	for isLast := false; !isLast; {
		select {
		case <-d.services.unsaved:
		case <-ctx.Done():
		}
		isLast = ctx.Err() != nil
		if err := d.save(isLast); err != nil {
			d.log.Warn("cannot save the services for the plugin's next start", "error", err)
		}
		wake.Sleep(ctx, savePause)
	}
}

// savePause is the least time between two writes of the catalogue.
const savePause = 50 * time.Millisecond

func (d *Driver) save(whole bool) error {
	s := &d.services
	s.saving.Lock()
	defer s.saving.Unlock()
	s.mu.Lock()
	updates, isEmpty := s.changes, len(s.all) == 0
	s.changes = nil
	if len(updates) == 0 && !s.file.HasChanges() {
		s.mu.Unlock()
		return nil
	}
	write := s.file.Append
	if whole || s.file.NeedsWhole() || slices.ContainsFunc(updates, func(u *plugins.ServiceUpdate) bool { return u.Full }) {
		all := &plugins.ServiceUpdate{Full: true, Range: s.addresses, Members: s.members, Zones: s.names.Zones(), Services: slices.Collect(maps.Values(s.all))}
		write, updates = s.file.Replace, []*plugins.ServiceUpdate{all}
	}
	s.mu.Unlock()
	if isEmpty {
		return s.file.Remove()
	}
	if err := d.files.prepare(); err != nil {
		return err
	}
	var text bytes.Buffer
	for _, u := range updates {
		if err := json.NewEncoder(&text).Encode(u); err != nil {
			return err
		}
	}
	return write(text.Bytes())
}
