package container

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/container/image"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
	"github.com/steppe-project/steppe/plugins/host"
)

// TestForms checks the equivalent ways in which job files write a setting, as attributes and as blocks.
func TestForms(t *testing.T) {
	d := New(Name)
	spec, _ := d.TaskConfigSchema(t.Context())
	parse := func(conf map[string]any) *taskConfig {
		t.Helper()
		conf["image"] = "a"
		b, err := host.DecodeConfig(spec, conf, nil)
		if err != nil {
			t.Fatal(err)
		}
		c, err := parseTask(b)
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	type m = map[string]any
	type l = []any
	first := parse(m{
		"entrypoint": "/run.sh", "labels": l{m{"a": "1"}, m{"b": 2}}, "port_map": l{m{"http": 80}, m{"db": 5432}}, "ulimit": l{m{"nofile": 64}},
		"devices": l{"/dev/null:/dev/x:r"}, "shm_size": 1024, "auth": l{m{"username": "u", "password": "p"}}, "image_pull_timeout": "10m",
		"mount": l{m{"type": "bind", "source": "local", "target": "/x/", "bind_options": l{m{"propagation": "rslave"}}}},
	})
	second := parse(m{
		"entrypoint": l{"/run.sh"}, "labels": m{"a": "1", "b": "2"}, "port_map": m{"http": 80}, "ulimit": m{"nofile": "64"},
		"devices": m{"host_path": "/dev/null", "container_path": "/dev/x", "cgroup_permissions": "r"}, "shm_size": "1k",
		"auth": m{"username": "u", "password": "p"}, "image_pull_timeout": "600s",
		"mounts": l{m{"type": "bind", "source": "local", "destination": "/x", "bind_options": m{"propagation": "slave"}}},
	})
	if !reflect.DeepEqual(first, second) {
		t.Errorf("\n%+v\n%+v", first, second)
	}
	if first.pull.timeout != 10*time.Minute || first.shmBytes != 1024 || len(first.mounts) != 1 || first.mounts[0].target != "/x" {
		t.Errorf("%+v", first)
	}
}

func TestParseSize(t *testing.T) {
	for text, want := range map[string]int64{"": 0, "7": 7, "64m": 64 << 20, "1GB": 1 << 30, " 2 KiB": 2048, "-1": -1, "x": -1, "9999999999t": -1} {
		if got, err := parseSize(text); err == nil && got != want || err != nil && want != -1 {
			t.Errorf("%q: %d %v", text, got, err)
		}
	}
}

func TestParseVolume(t *testing.T) {
	for text, want := range map[string]mount{
		"a:/b":           {source: "a", target: "/b", make: true},
		"/a:/b:ro,z":     {source: "/a", target: "/b", make: true, flags: unix.MS_RDONLY, relabel: true},
		"/a:b:rshared":   {source: "/a", target: "/b", make: true, propagation: unix.MS_SHARED},
		"/own":           {kind: kindAnonymous, target: "/own"},
		"a:/b:noexec,rw": {source: "a", target: "/b", make: true, flags: unix.MS_NOEXEC},
	} {
		if got, err := parseVolume(text); err != nil || got != want {
			t.Errorf("%q: %+v %v", text, got, err)
		}
	}
	for _, bad := range []string{"", ":", "a:", ":b", "a:/", "a:/b:fast", "a:/b:noatime", "a:b:c:d", "/"} {
		if got, err := parseVolume(bad); err == nil {
			t.Errorf("%q: %+v", bad, got)
		}
	}
}

func TestAnEntrypointMayWrapThatOfTheImage(t *testing.T) {
	for own, want := range map[string]string{"/opt/start.sh -v": "sh wrap -- /opt/start.sh -v postgres", "": "sh wrap -- postgres"} {
		task := &taskConfig{entrypoint: []string{"sh", "wrap"}, args: []string{"postgres"}, labels: map[string]string{footprint.KeepsEntrypoint: "true"}}
		p := &planner{t: task, image: &image.Image{}}
		p.image.Config.Entrypoint = strings.Fields(own)
		if got, err := p.args(); err != nil || strings.Join(got, " ") != want {
			t.Errorf("got %q, %v, want %q", got, err, want)
		}
	}
}

func TestArgsMayKeepThoseOfTheImage(t *testing.T) {
	for cmd, want := range map[string]string{
		"postgres -c theirs": "postgres -c ours -c theirs", "/bin/postgres": "/bin/postgres -c ours", "-c theirs": "-c ours -c theirs",
		"sh start.sh": "sh start.sh -c ours", "": "postgres -c ours",
	} {
		p := &planner{t: &taskConfig{args: []string{"postgres", "-c", "ours"}, keepsArgs: true}, image: &image.Image{}}
		p.image.Config.Cmd = strings.Fields(cmd)
		if got, err := p.args(); err != nil || strings.Join(got, " ") != want {
			t.Errorf("got %q, %v, want %q", got, err, want)
		}
	}
}
