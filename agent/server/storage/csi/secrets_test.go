package csi

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
)

func TestAClaimCarriesParametersAndSecrets(t *testing.T) {
	play(t, func(s *stage) {
		run := func(pool string) {
			s.run("db", "b", func(_ *model.TaskGroup, r *model.VolumeRequest) {
				r.Create, r.PluginID = true, plugin
				r.Parameters, r.SecretsFrom = map[string]string{"pool": pool}, "ceph"
			})
		}
		put := func(key string) {
			s.Must(&fsm.PutVariable{Namespace: model.DefaultNamespace, Path: "ceph", KeyID: "k", Data: []byte(key)})
		}
		wantKey := func(want string) {
			t.Helper()
			v, err := s.h.open(t.Context(), *s.Store.Snapshot().CSIVolume(model.DefaultNamespace, "data"))
			if err != nil || v.Secrets["key"] != want {
				t.Errorf("the volume opens as %+v, %v, want the key %s", v, err, want)
			}
		}
		run("mistyped")
		wantText(t, s.pass(time.Minute), "steppe var put -namespace default ceph")
		run("ssd")
		s.pass(time.Minute)
		s.Must(&fsm.UseVariableKey{ID: "k"})
		put("first")
		s.pass(2 * time.Minute)
		s.want("once the variable exists", "b")
		if s.created.Parameters["pool"] != "ssd" || s.created.Secrets["key"] != "first" {
			t.Errorf("the plugin got %v and %v, want the pool ssd and the first key", s.created.Parameters, s.created.Secrets)
		}
		put("second")
		wantKey("second")
		s.Must(&fsm.DeleteVariable{Namespace: model.DefaultNamespace, Path: "ceph"})
		wantKey("first")
	})
}

func TestNoTwoVolumesShareADiskName(t *testing.T) {
	seen := map[string]bool{}
	valid := regexp.MustCompile(`^[a-z0-9][a-z0-9-]{0,62}$`)
	for _, cluster := range []string{"production", "staging"} {
		for _, namespace := range []string{"a", "b"} {
			for _, name := range []string{"pgdata[0]", "pgdata-0", "ü", strings.Repeat("x", 100), strings.Repeat("x", 101)} {
				got := diskName(cluster, &model.CSIVolume{Namespace: namespace, Name: name})
				if seen[got] || !valid.MatchString(got) {
					t.Errorf("%s of %s in %s is named %q, which is taken or not valid", name, namespace, cluster, got)
				}
				seen[got] = true
			}
		}
	}
	play(t, func(s *stage) {
		s.create(volume(model.AccessWriter))
		if want := diskName("production", s.Store.Snapshot().CSIVolume(model.DefaultNamespace, "data")); s.created.Name != want {
			t.Errorf("the plugin got the name %q, want %q", s.created.Name, want)
		}
	})
}
