package images

import (
	"slices"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/model"
)

func TestCanonical(t *testing.T) {
	digest := digestPrefix + strings.Repeat("a", 64)
	for ref, want := range map[string]string{
		"":                        "",
		"redis":                   "docker.io/library/redis:latest",
		" docker://acme/web:1":    "docker.io/acme/web:1",
		"index.docker.io/redis:7": "docker.io/library/redis:7",
		"localhost/web":           "localhost/web:latest",
		"example.com:5000/a/web":  "example.com:5000/a/web:latest",
		"web:1@" + digest:         digest,
		digest:                    digest,
	} {
		if got := Canonical(ref); got != want {
			t.Errorf("Canonical(%q) = %q, want %q", ref, got, want)
		}
	}
}

func TestAnonymousPaths(t *testing.T) {
	task := &model.Task{VolumeMounts: []*model.VolumeMount{{Destination: "/block"}}, Config: map[string]any{
		"volumes": []any{"data:/named/:ro", "/listed"},
		"tmpfs":   []string{"/run:size=1m"},
		"mount":   []any{map[string]any{"type": "bind", "source": "/srv", "target": "/bound"}, map[string]any{"type": "volume", "target": "/unnamed"}},
	}}
	got := AnonymousPaths(task, []string{"data", "/named", "/named/below", "/run", "/block", "/bound", "/sys/fs/cgroup"})
	if want := []string{"/data", "/listed", "/named/below", "/unnamed"}; !slices.Equal(got, want) {
		t.Errorf("paths = %v, want %v", got, want)
	}
}
