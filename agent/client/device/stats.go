package device

import (
	"context"
	"slices"
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
)

// statsPatience bounds the wait for all plugins' statistics.
const statsPatience = 2 * time.Second

// Stats are the statistics of a node's devices.
type Stats []*plugins.DeviceGroupStats

// Stats asks the plugins for one sample. Plugins that do not answer in time are left out.
func (s *Set) Stats(ctx context.Context) Stats {
	ctx, cancel := context.WithTimeout(ctx, statsPatience)
	defer cancel()
	var out Stats
	for _, p := range s.programs() {
		if !p.supervisor.Status().Up {
			continue
		}
		inst, err := p.instance(ctx)
		if err != nil {
			continue
		}
		samples, err := inst.Device.Stats(ctx, time.Second)
		if err != nil {
			s.cfg.Logger.Debug("a device plugin has no statistics", "plugin", p.name, "error", err)
			continue
		}
		out = append(out, <-samples...)
	}
	return out
}

// Of returns only the statistics of the given devices, which are assigned to a task.
func (all Stats) Of(granted []*model.AllocatedDeviceResource) Stats {
	var out Stats
	for _, want := range granted {
		i := slices.IndexFunc(all, func(g *plugins.DeviceGroupStats) bool {
			return g.Vendor == want.Vendor && g.Type == want.Type && g.Name == want.Name
		})
		if i < 0 {
			continue
		}
		own := *all[i]
		own.Instances = map[string]*plugins.DeviceStats{}
		for _, id := range want.DeviceIDs {
			if stats := all[i].Instances[id]; stats != nil {
				own.Instances[id] = stats
			}
		}
		out = append(out, &own)
	}
	return out
}

// JSON returns the statistics in the form of the HTTP API.
func (all Stats) JSON() []map[string]any {
	out := []map[string]any{}
	for _, g := range all {
		instances := map[string]any{}
		for id, d := range g.Instances {
			instances[id] = map[string]any{"Summary": valueJSON(d.Summary), "Stats": treeJSON(d.Stats), "Timestamp": d.Timestamp.Format(time.RFC3339Nano)}
		}
		out = append(out, map[string]any{"Vendor": g.Vendor, "Type": g.Type, "Name": g.Name, "InstanceStats": instances})
	}
	return out
}

func treeJSON(o *plugins.StatObject) any {
	if o == nil {
		return nil
	}
	nested, attributes := map[string]any{}, map[string]any{}
	for name, child := range o.Nested {
		nested[name] = treeJSON(child)
	}
	for name, v := range o.Attributes {
		attributes[name] = valueJSON(v)
	}
	return map[string]any{"Nested": nested, "Attributes": attributes}
}

func valueJSON(v *plugins.StatValue) any {
	if v == nil {
		return nil
	}
	out := map[string]any{"Unit": v.Unit, "Desc": v.Description}
	put(out, "FloatNumeratorVal", v.Float)
	put(out, "FloatDenominatorVal", v.FloatDenominator)
	put(out, "IntNumeratorVal", v.Int)
	put(out, "IntDenominatorVal", v.IntDenominator)
	put(out, "StringVal", v.String)
	put(out, "BoolVal", v.Bool)
	return out
}

// put sets a key, unless its value is absent or a number that JSON cannot hold.
func put[T any](m map[string]any, key string, value *T) {
	if value == nil {
		return
	}
	if f, isFloat := any(*value).(float64); !isFloat || isFinite(f) {
		m[key] = *value
	}
}
