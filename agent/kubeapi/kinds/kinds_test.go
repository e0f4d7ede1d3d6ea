package kinds

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds/jsontree"
	"github.com/steppe-project/steppe/model/kube"
)

const deployment = `{"apiVersion":"apps/v1","kind":"Deployment","metadata":{"name":"web"},"spec":{"selector":{"matchLabels":{"app":"web"}},
	"template":{"metadata":{"labels":{"app":"web"}},"spec":{"containers":[{"name":"web","image":"nginx","ports":[{"containerPort":80}]}]}}}}`

func builtin(kind string) *Resource {
	for _, r := range Builtin() {
		if r.Kind == kind {
			return r
		}
	}
	return nil
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// slot stores one object, and writes it as the front does.
type slot struct {
	*Resource
	row      *kube.Object
	last     Record
	warnings []string
}

// holding returns a slot with a manifest as steppe apply stores it.
func holding(r *Resource, manifest string) *slot {
	object := must(jsontree.Stored([]byte(manifest)))
	row := &kube.Object{Key: r.Key("", jsontree.At(object, "metadata")["name"].(string)), UID: "u1", Manifest: jsontree.Encode(object)}
	return &slot{Resource: r, row: must(row, row.Follow(nil))}
}

func created(r *Resource, body string) *slot {
	s := &slot{Resource: r}
	return must(s, s.put(body))
}

func (s *slot) get() Object {
	if s.row == nil {
		return nil
	}
	return must(s.Show(s.row))
}

func (s *slot) shown() string { return string(must(json.Marshal(s.get()))) }

func (s *slot) store(next Object, subresource string) (err error) {
	if err := s.CheckNew(next); err != nil && s.row == nil {
		return err
	}
	if s.warnings, err = s.Prepare(next, s.get(), subresource); err != nil {
		return err
	}
	if s.last, err = s.Row(next, s.row); err != nil {
		return err
	}
	row, old := s.last.Row, s.row
	row.UID = "u1"
	s.row = &row
	return row.Follow(old)
}

func (s *slot) putAs(m Manager, body string) error {
	next, _, err := s.Decode("application/json", []byte(body))
	if err != nil {
		return err
	}
	return s.store(s.Track(s.get(), next, m), m.Subresource)
}

func (s *slot) put(body string) error { return s.putAs(Manager{Name: "writer"}, body) }

func (s *slot) patch(kind types.PatchType, body string) error {
	next, _, err := s.Patch(s.get(), kind, []byte(body))
	if err != nil {
		return err
	}
	return s.store(s.Track(s.get(), next, Manager{Name: "patcher"}), "")
}

func (s *slot) merge(body string) error { return s.patch(types.MergePatchType, body) }

func (s *slot) apply(m Manager, body string) error {
	next, err := s.Apply(s.get(), []byte(body), m)
	if err != nil {
		return err
	}
	return s.store(next, m.Subresource)
}

func ok(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func refused(t *testing.T, err error, code int32, text string) {
	t.Helper()
	status, _ := errors.AsType[*apierrors.StatusError](err)
	if status == nil || status.Status().Code != code || !strings.Contains(err.Error(), text) || strings.Contains(err.Error(), "hunter2") {
		t.Errorf("got %.500v, want code %d with %q", err, code, text)
	}
}

// has checks that a text contains each part, or lacks it if the part begins with "!".
func has[T string | []byte](t *testing.T, text T, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if want, lacks := strings.CutPrefix(part, "!"); strings.Contains(string(text), want) == lacks {
			t.Errorf("want %s in %.3000s", part, text)
		}
	}
}

func sameManifest(t *testing.T, got []byte, want string) {
	t.Helper()
	if !kube.SameManifest(got, []byte(want)) {
		t.Errorf("the manifest is\n%s\nwant\n%s", got, jsontree.Encode(must(jsontree.Stored([]byte(want)))))
	}
}

func replaced(text string, pairs ...string) string {
	return strings.NewReplacer(pairs...).Replace(text)
}
