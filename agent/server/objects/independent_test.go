package objects

import (
	"testing"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model/kube"
)

// configMap is what the Kubernetes API sends for a new ConfigMap that changes no job.
func (w *world) configMap(name string) *request {
	row := put("ConfigMap", name, "")
	row.Overwrite = false
	return &request{
		Bases: []kube.Basis{w.Store.Snapshot().ObjectBasis("default")}, Put: []msg.ObjectPut{row},
		Variables: []msg.VariableRequest{{Path: "configmaps/" + name, Items: map[string]string{"a": "b"}, CAS: new(uint64(0))}},
	}
}

func TestUnusedConfigMapsAreWrittenSideBySide(t *testing.T) {
	w := newWorld(t)
	for _, other := range []string{"other", "same"} {
		first, second := w.configMap(map[string]string{"other": "first", "same": "same"}[other]), w.configMap(other)
		w.between = func() {
			if w.write(second).Stale {
				t.Errorf("%s is stale", other)
			}
		}
		if stale := w.write(first).Stale; stale != (other == "same") {
			t.Errorf("beside a write of the %s object, stale is %t", other, stale)
		}
	}
}

func TestAConfigMapThatGainsAUserIsStale(t *testing.T) {
	w := newWorld(t)
	used, unused, user := w.configMap("settings"), w.configMap("unused"), put("Deployment", "web", "")
	user.Object.Manifest = []byte(`{"kind":"Deployment","metadata":{"name":"web"},"spec":{"configMapRef":{"name":"settings"}}}`)
	w.write(&request{Put: []msg.ObjectPut{user}})
	if !w.write(used).Stale || w.write(unused).Stale {
		t.Error("only the ConfigMap that the new workload names needs another conversion")
	}
}

func TestWritesUnderAQuotaTakeTurns(t *testing.T) {
	w := newWorld(t)
	quota := kube.Object{Key: kube.Key{Namespace: "default", Kind: "ResourceQuota", Name: "q"}, Manifest: []byte(`{}`)}
	w.write(&request{Put: []msg.ObjectPut{{Object: quota}}})
	if isIndependent(w.Store.Snapshot(), w.configMap("counted")) {
		t.Error("two writes could take the quota's last place")
	}
}
