package footprint

import (
	"slices"
	"testing"
)

func TestDataPaths(t *testing.T) {
	config := map[string]any{
		"volumes": []any{"/srv/a/:/a", "/srv/read:/r:ro,z", "/srv/b:/b:z", "named:/n", "local/f:/f", "/var/run/docker.sock:/s", "/anonymous"},
		"mount": []any{
			map[string]any{"type": "bind", "source": "/srv/c"},
			map[string]any{"type": "bind", "source": "/srv/read", "readonly": true},
			map[string]any{"type": "volume", "source": "named"},
		},
	}
	if got, want := DataPaths(Task{Driver: "docker", Config: config}), []string{"/srv/a", "/srv/b", "/srv/c"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
