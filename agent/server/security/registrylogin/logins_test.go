package registrylogin

import (
	"testing"

	"github.com/steppe-project/steppe/drivers/container/image"
	"github.com/steppe-project/steppe/model"
)

func TestRegistryIsTheDrivers(t *testing.T) {
	for _, ref := range []string{"x", "x:1", "a/x", "a.test/x", "a:5/b/x:1", "localhost/x", "Host/x",
		" docker://a.test/x", "https://a.test/x", "index.docker.io/x", "[::1]:5/x"} {
		if name, err := image.ParseName(ref); err != nil || model.RegistryLoginPath(name.Host) != model.RegistryLoginPath(registryOf(ref)) {
			t.Errorf("%s: %s, and the driver says %s (%v)", ref, registryOf(ref), name.Host, err)
		}
	}
}

func TestNamesRegistry(t *testing.T) {
	a := &model.Allocation{Job: &model.Job{Meta: map[string]string{"a": "a.test", "b": "b.test"}, TaskGroups: []*model.TaskGroup{{}}}}
	for ref, want := range map[string]bool{
		"a.test/x": true, "a.test/x:${V}": true, "${NOMAD_META_a}/x": true, "${meta.registry}/x": true,
		"": false, "a.test:5/x": false, "b.test/${V}": false, "x:${V}": false, "${NOMAD_META_b}/x": false,
	} {
		if namesRegistry(a, &model.Task{Config: map[string]any{"image": ref}}, "a.test") != want {
			t.Errorf("%q: not %v", ref, want)
		}
	}
}
