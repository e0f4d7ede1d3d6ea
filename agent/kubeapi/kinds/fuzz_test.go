package kinds

import (
	"errors"
	"testing"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"
	"pgregory.net/rapid"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds/tree"
)

// damage replaces one random part of a tree.
func damage(t *rapid.T, value any) any {
	if rapid.IntRange(0, 19).Draw(t, "stop") != 7 {
		if object := tree.At(value); len(object) > 0 {
			key := rapid.SampledFrom(tree.Keys(object)).Draw(t, "key")
			object[key] = damage(t, object[key])
			return object
		}
		if list, _ := value.([]any); len(list) > 0 {
			i := rapid.IntRange(0, len(list)-1).Draw(t, "index")
			list[i] = damage(t, list[i])
			return list
		}
	}
	return rapid.SampledFrom([]any{nil, "", "1", int64(-1), 1.5, true, []any{}, []any{nil}, []any{value, value}, tree.Map{}, tree.Map{"$patch": "delete"}}).Draw(t, "value")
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
		object["metadata"] = tree.Only(tree.At(object, "metadata"), "name")
		object["spec"] = damage(t, object["spec"])
		body := string(tree.Encode(object))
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
