package apply

import (
	"strings"
	"testing"

	"github.com/steppe-project/steppe/model"
)

func TestDroppedVolumeIsRefused(t *testing.T) {
	job := func(bind string, mounts ...*model.VolumeMount) *model.Job {
		task := &model.Task{Name: "web", VolumeMounts: mounts, Config: map[string]any{"volumes": strings.Fields(bind)}}
		return &model.Job{ID: "web", TaskGroups: []*model.TaskGroup{{Tasks: []*model.Task{task}}}}
	}
	at := func(volume, dir string) *model.VolumeMount {
		return &model.VolumeMount{Volume: volume, Destination: dir}
	}
	have := job("", at("data", "/srv/up"), &model.VolumeMount{Volume: "fonts", Destination: "/fonts", ReadOnly: true})
	for name, c := range map[string]struct {
		next           *model.Job
		force, preview bool
		refused        bool
	}{
		"dropped":              {next: job(""), refused: true},
		"another beside it":    {next: job("", at("other", "/srv/uploads")), refused: true},
		"another below it":     {next: job("", at("other", "/srv/up/a")), refused: true},
		"forced":               {next: job(""), force: true},
		"in a preview":         {next: job(""), preview: true},
		"moved":                {next: job("", at("data", "/up"))},
		"another in its place": {next: job("", at("other", "/srv/up/"))},
		"another above it":     {next: job("", at("other", "/srv"))},
		"a path of the node":   {next: job("/mnt:/srv/up")},
	} {
		s := NewSet(&Session{}, Options{Force: c.force, KeepMounts: !c.preview})
		s.noteUnmounted(have, c.next)
		err := s.checkData()
		if (err != nil) != c.refused || err != nil && !strings.Contains(err.Error(), "at /srv/up of job web, so") {
			t.Errorf("%s: got %v, want a refusal: %t", name, err, c.refused)
		}
	}
}
