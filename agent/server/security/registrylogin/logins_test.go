package registrylogin

import (
	"testing"

	"github.com/steppe-project/steppe/agent/server/memlog"
	"github.com/steppe-project/steppe/drivers/container/image"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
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

func TestOwnRegistryGetsNoLogin(t *testing.T) {
	log := memlog.New()
	log.Must(&fsm.IngressSettings{Settings: routing.Settings{Registry: new("images.test")}})
	log.Must(&fsm.RegisterNode{Node: &model.Node{ID: "n", HTTPAddr: "10.0.0.1:4646"}})
	for host, want := range map[string]bool{"images.test": true, "images.test:443": true, "10.0.0.1:4646": true, "10.0.0.1:5000": false, "other.test": false} {
		if got := isOwnRegistry(log.Store.Snapshot(), host); got != want {
			t.Errorf("%s is the cluster: %t, want %t", host, got, want)
		}
	}
}
