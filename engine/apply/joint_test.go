package apply

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
)

// objectServer has only the routes of objects.
type objectServer struct {
	index   uint64
	objects []api.StoredObject
	writes  []int // the numbers of objects
}

func (f *objectServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var write api.ObjectsWrite
	body, _ := io.ReadAll(r.Body)
	basis := kube.Basis{Namespace: "default", Index: f.index}
	switch {
	case r.URL.Path == "/v1/jobs":
		fmt.Fprint(w, "[]")
	case r.URL.Path != "/v1/objects" && r.URL.Path != "/v1/apply/commit":
		http.NotFound(w, r)
	case r.Method == http.MethodGet:
		_ = json.NewEncoder(w).Encode(api.ObjectList{Basis: &basis, Objects: f.objects})
	case json.Unmarshal(body, &write) != nil || write.Bases[0] != basis:
		fmt.Fprint(w, `{"Stale":true}`)
	default:
		f.index++
		f.writes = append(f.writes, len(write.Put))
		_ = json.NewEncoder(w).Encode(api.ObjectsWritten{Bases: []kube.Basis{{Namespace: "default", Index: f.index}}})
	}
}

// planned returns a set with the steps for the objects of some manifests.
func planned(t *testing.T, agent http.Handler, manifests string) *Set {
	t.Helper()
	server := httptest.NewServer(agent)
	t.Cleanup(server.Close)
	client, err := api.New(api.Config{Address: server.URL})
	if err != nil {
		t.Fatal(err)
	}
	s := NewSet(&Session{Client: client}, Options{})
	s.readList(t.Context())
	if _, err = s.manifests(t.Context(), []convert.Source{{Name: "f", Data: []byte(manifests)}}, convert.Options{}); err == nil {
		err = s.addRecords(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestAStaleWriteIsRepeatedIfItsConversionHolds(t *testing.T) {
	const waiting = `{"kind":"Pod","metadata":{"name":"p"},"spec":{"containers":[{"name":"c","image":"redis"}]}}`
	for want, other := range map[model.Code]api.StoredObject{
		"":                 {Object: api.Object{Kind: "ServiceAccount", Name: "b", Manifest: `{"kind":"ServiceAccount","metadata":{"name":"b"}}`}},
		model.CodeConflict: {Object: api.Object{Kind: "Pod", Name: "p", Manifest: waiting, Job: "p"}, Waiting: "it waits"},
	} {
		f := &objectServer{}
		s := planned(t, f, "{kind: ServiceAccount, metadata: {name: a}}")
		other.Namespace = "default"
		f.index, f.objects = 7, []api.StoredObject{other}
		if err := s.CarryOut(t.Context()); model.CodeOf(err) != want || (len(f.writes) == 1) != (err == nil) {
			t.Errorf("after a %s: %v, with the writes %v", other.Kind, err, f.writes)
		}
	}
}

func TestUnreadStorageClassesEndTheApply(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/v1/objects":
			_ = json.NewEncoder(w).Encode(api.ObjectList{})
		case "/apis/storage.k8s.io/v1/storageclasses":
			http.Error(w, "broken", http.StatusInternalServerError)
		default:
			http.NotFound(w, r)
		}
	}))
	defer server.Close()
	client, err := api.New(api.Config{Address: server.URL})
	if err != nil {
		t.Fatal(err)
	}
	claim := convert.Source{Name: "f", Data: []byte("{kind: PersistentVolumeClaim, metadata: {name: data}, spec: {storageClassName: fast}}")}
	_, err = NewSet(&Session{Client: client}, Options{}).manifests(t.Context(), []convert.Source{claim}, convert.Options{})
	if err == nil || !strings.Contains(err.Error(), "storageclasses") {
		t.Errorf("got %v, want the failed lookup", err)
	}
}
