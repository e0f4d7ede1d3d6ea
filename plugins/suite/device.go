package suite

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/steppe-project/steppe/plugins"
	"github.com/steppe-project/steppe/plugins/proxy"
	"github.com/steppe-project/steppe/plugins/serve"
)

// Device checks a device plugin, in process and over the wire. The plugin must be configured and have at least one
// healthy device, and its devices must not come or go during the test.
func Device(t *testing.T, p plugins.Device) {
	t.Run("in process", func(t *testing.T) { deviceCases(t, p) })
	t.Run("proxied", func(t *testing.T) {
		deviceCases(t, proxy.NewDevice(connect(t, func(s *grpc.Server) { serve.RegisterDevice(s, p) })))
	})
}

func deviceCases(t *testing.T, p plugins.Device) {
	t.Run("info", func(t *testing.T) { checkInfo(t, p, plugins.TypeDevice, plugins.APIVersion) })
	t.Run("fingerprint", func(t *testing.T) {
		first, _ := listDevices(t, p)
		if again, _ := listDevices(t, p); !slices.Equal(first, again) {
			t.Errorf("the ids of the devices change: %q, then %q", first, again)
		}
	})
	t.Run("reserve", func(t *testing.T) { caseReserve(t, p) })
	t.Run("reserve-unknown", func(t *testing.T) {
		if _, err := p.Reserve(deadline(t), []string{"no-such-device"}); err == nil {
			t.Error("a device that does not exist can be reserved")
		}
	})
	t.Run("stats", func(t *testing.T) { caseDeviceStats(t, p) })
}

// next returns the next value of a stream.
func next[T any](t *testing.T, what string, ch <-chan T) (value T) {
	t.Helper()
	var open bool
	select {
	case value, open = <-ch:
	case <-time.After(waitTimeout):
	}
	if !open {
		t.Fatalf("%s: the stream has ended, or sent nothing within %s", what, waitTimeout)
	}
	return value
}

// listDevices checks the first fingerprint, and returns the sorted ids of all devices and of the healthy ones.
func listDevices(t *testing.T, p plugins.Device) (all, healthy []string) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ch, err := p.Fingerprint(ctx)
	mustSucceed(t, "Fingerprint", err)
	for _, g := range next(t, "Fingerprint", ch) {
		if g.Vendor == "" || g.Type == "" || g.Name == "" {
			t.Errorf("the group %s/%s/%s lacks its vendor, type or name", g.Vendor, g.Type, g.Name)
		}
		for _, d := range g.Devices {
			if d.ID == "" || slices.Contains(all, d.ID) {
				t.Errorf("the id %q is empty or not unique", d.ID)
			}
			all = append(all, d.ID)
			if d.Healthy {
				healthy = append(healthy, d.ID)
			} else if d.Description == "" {
				t.Errorf("device %s does not say why it is unhealthy", d.ID)
			}
		}
	}
	cancel()
	closed(t, "Fingerprint", ch)
	if len(healthy) == 0 {
		t.Fatal("the suite needs a healthy device")
	}
	slices.Sort(all)
	slices.Sort(healthy)
	return all, healthy
}

func caseReserve(t *testing.T, p plugins.Device) {
	_, healthy := listDevices(t, p)
	first, err := p.Reserve(deadline(t), healthy[:1])
	mustSucceed(t, "Reserve", err)
	if first == nil || len(first.Env)+len(first.Mounts)+len(first.Devices) == 0 {
		t.Fatal("the reservation gives the task nothing")
	}
	// Reserving the same device twice must work, because a restarted agent reserves the devices of running tasks again.
	if again, err := p.Reserve(deadline(t), healthy[:1]); err != nil || !reflect.DeepEqual(first, again) {
		t.Errorf("a second Reserve gives %+v, the first gave %+v: %v", again, first, err)
	}
	check := func(hostPath, taskPath string) {
		if _, err := os.Stat(hostPath); err != nil {
			t.Errorf("the reservation names a missing file: %v", err)
		}
		if !filepath.IsAbs(hostPath) || !filepath.IsAbs(taskPath) {
			t.Errorf("%q on the host and %q in the task must be absolute", hostPath, taskPath)
		}
	}
	for _, m := range first.Mounts {
		check(m.HostPath, m.TaskPath)
	}
	for _, d := range first.Devices {
		check(d.HostPath, d.TaskPath)
	}
}

func caseDeviceStats(t *testing.T, p plugins.Device) {
	all, _ := listDevices(t, p)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ch, err := p.Stats(ctx, 50*time.Millisecond)
	if err != nil {
		doesNotApply(t, fmt.Sprintf("the plugin has no statistics: %v", err))
	}
	for range 2 {
		for _, g := range next(t, "Stats", ch) {
			for id, stats := range g.Instances {
				if !slices.Contains(all, id) || stats == nil {
					t.Errorf("statistics %v of device %q; the devices are %q", stats, id, all)
				}
			}
		}
	}
	cancel()
	closed(t, "Stats", ch)
}
