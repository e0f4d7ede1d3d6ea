package kinds

import (
	"errors"
	"testing"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"
	"pgregory.net/rapid"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds/jsontree"
)

// damage replaces one random part of a tree.
func damage(t *rapid.T, value any) any {
	if rapid.IntRange(0, 19).Draw(t, "stop") != 7 {
		if object := jsontree.At(value); len(object) > 0 {
			key := rapid.SampledFrom(jsontree.Keys(object)).Draw(t, "key")
			object[key] = damage(t, object[key])
			return object
		}
		if list, _ := value.([]any); len(list) > 0 {
			i := rapid.IntRange(0, len(list)-1).Draw(t, "index")
			list[i] = damage(t, list[i])
			return list
		}
	}
	return rapid.SampledFrom([]any{nil, "", "1", int64(-1), 1.5, true, []any{}, []any{nil}, []any{value, value},
		jsontree.Map{}, jsontree.Map{"$patch": "delete"}}).Draw(t, "value")
}

func TestDamagedInputIsRefusedOrCanBeShown(t *testing.T) {
	samples := []*slot{
		created(builtin("Deployment"), deployment), created(builtin(DefinitionKind), definition), created(sites()[0], withSpec(`"pages":[{"path":"/"}]`)),
		created(builtin(autoscalerKind).versions[1], `{"metadata":{"name":"h"},"spec":{"targetCPUUtilizationPercentage":1}}`),
		holding(builtin("Deployment"), loose),
	}
	rapid.Check(t, func(t *rapid.T) {
		s := *samples[rapid.IntRange(0, len(samples)-1).Draw(t, "sample")]
		object := treeOf(s.get())
		object["metadata"] = jsontree.Only(jsontree.At(object, "metadata"), "name")
		object["spec"] = damage(t, object["spec"])
		body := string(jsontree.Encode(object))
		for _, write := range []func(*slot) error{
			func(s *slot) error { return s.put(body) },
			func(s *slot) error { return s.merge(body) },
			func(s *slot) error { return s.patch(types.StrategicMergePatchType, body) },
			func(s *slot) error { return s.apply(Manager{Name: "m", Force: true}, body) },
		} {
			s := s
			err := write(&s)
			if status, _ := errors.AsType[*apierrors.StatusError](err); err != nil && (status == nil || status.Status().Code/100 != 4) {
				t.Fatalf("%s: %v", body, err)
			}
			if err := s.put(s.shown()); err != nil {
				t.Fatalf("after %s: %v", body, err)
			}
			if !s.is(DefinitionKind) {
				continue
			}
			for _, r := range must(Defined(s.row)) {
				must(r.merger())
			}
		}
		// steppe apply checks less than Decode does.
		row := *s.row
		row.Manifest = []byte(body)
		must(s.Show(&row))
	})
}
