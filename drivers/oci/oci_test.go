package oci

import (
	"os"
	"slices"
	"testing"
	"testing/fstest"

	"github.com/steppe-project/steppe/plugins"
)

func TestCaps(t *testing.T) {
	c := Caps{Default: DefaultCaps, Allow: DefaultCaps, Add: []string{"NET_BIND_SERVICE"}, Drop: []string{"mknod"}}
	g, err := c.Grant()
	if err != nil {
		t.Fatal(err)
	}
	caps := g.For(false)
	if !slices.Equal(caps.Effective, []string{"CAP_NET_BIND_SERVICE"}) || slices.Contains(caps.Bounding, "CAP_MKNOD") ||
		!slices.Contains(caps.Bounding, "CAP_CHOWN") {
		if os.Getuid() == 0 {
			t.Errorf("%+v", caps)
		}
	}
	c.Add, c.Drop = nil, []string{"all"}
	if g, err = c.Grant(); err != nil || len(g.For(true).Bounding)+len(g.For(true).Effective) > 0 {
		t.Errorf("%+v %v", g, err)
	}
	for _, bad := range [][]string{{"sys_admin"}, {"no_such_capability"}} {
		c.Add = bad
		if _, err := c.Grant(); err == nil {
			t.Errorf("%v was granted", bad)
		}
	}
}

func TestPropagation(t *testing.T) {
	if _, _, err := VolumeMounts([]*plugins.Mount{{PropagationMode: "sideways"}}); err == nil {
		t.Error("an unknown propagation mode was accepted")
	}
}

func TestDevicePermissionsInAnyOrder(t *testing.T) {
	for given, want := range map[string]string{"": "rwm", "mrw": "rwm", "wr": "rw", "rx": ""} {
		got := ""
		if d, err := Device(&plugins.DeviceNode{HostPath: "/dev/null", Permissions: given}); err == nil {
			got = string(d.Permissions)
		}
		if got != want {
			t.Errorf("permissions %q = %q, want %q", given, got, want)
		}
	}
}

func TestEachProcessorsThrottlingIsMasked(t *testing.T) {
	const cpus = "sys/devices/system/cpu/"
	got := maskedPaths(fstest.MapFS{
		cpus + "cpu0/thermal_throttle/core_throttle_count": {}, cpus + "cpu12/thermal_throttle/core_throttle_count": {}, cpus + "cpu1/online": {},
	})
	want := append(maskedPaths(fstest.MapFS{}), "/"+cpus+"cpu0/thermal_throttle", "/"+cpus+"cpu12/thermal_throttle")
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
