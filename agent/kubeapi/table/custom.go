package table

import (
	"bytes"
	"reflect"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/util/jsonpath"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
)

// customLayout has the name and a custom resource's printer columns.
func customLayout(columns []kinds.Column) layout {
	defined := []metav1.TableColumnDefinition{{Name: "Name", Type: "string", Format: "name"}}
	paths := make([]*jsonpath.JSONPath, len(columns))
	for i, c := range columns {
		defined = append(defined, metav1.TableColumnDefinition{Name: c.Name, Type: c.Type, Format: c.Format, Description: c.Description, Priority: c.Priority})
		if path := jsonpath.New(c.Name).AllowMissingKeys(true); path.Parse("{"+c.JSONPath+"}") == nil {
			paths[i] = path
		}
	}
	return layout{defined, func(o kinds.Object, now time.Time) []any {
		row := []any{o.GetName()}
		for i, c := range columns {
			row = append(row, customCell(paths[i], c.Type, o.(*unstructured.Unstructured).Object, now))
		}
		return row
	}}
}

// customCell returns the first value at a JSONPath. It returns nil if the path is invalid, or if there is no value of the column's type.
func customCell(path *jsonpath.JSONPath, kind string, object map[string]any, now time.Time) any {
	if path == nil {
		return "<invalid>"
	}
	found, err := path.FindResults(object)
	if err != nil || len(found) == 0 || len(found[0]) == 0 || !found[0][0].IsValid() || found[0][0].Interface() == nil {
		return nil
	}
	value := found[0][0].Interface()
	if kind == "string" {
		var text bytes.Buffer
		if path.PrintResults(&text, []reflect.Value{reflect.ValueOf(value)}) != nil {
			return nil
		}
		return text.String()
	}
	switch v := value.(type) {
	case int64:
		return map[string]any{"integer": v, "number": float64(v)}[kind]
	case float64:
		return map[string]any{"integer": int64(v), "number": v}[kind]
	case bool:
		return map[string]any{"boolean": v}[kind]
	case string:
		if since, err := time.Parse(time.RFC3339, v); err == nil && kind == "date" {
			return age(metav1.NewTime(since), now)
		}
	}
	return nil
}
