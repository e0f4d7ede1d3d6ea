// Package table gives objects the columns that kubectl get prints.
package table

import (
	"cmp"
	"strings"
	"sync"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/duration"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
)

const (
	none    = "<none>"
	unknown = "<unknown>"
	unset   = "<unset>"
)

// layout holds the table columns of a kind, and the function that fills them in for an object.
type layout struct {
	columns []metav1.TableColumnDefinition
	cells   func(o kinds.Object, now time.Time) []any
}

// Of returns the column definitions for a resource, and a function that makes the cells of an object.
func Of(res *kinds.Resource) ([]metav1.TableColumnDefinition, func(o kinds.Object, now time.Time) []any) {
	l, ok := layouts()[res.Kind]
	switch {
	case res.Custom != nil && len(res.Custom.Columns) > 0:
		l = customLayout(res.Custom.Columns)
	case res.Custom == nil && gatewayColumns(res.Kind) != nil:
		l = customLayout(gatewayColumns(res.Kind))
	case res.Custom != nil || !ok:
		l = columns("Name|Age", func(kinds.Object, time.Time) []any { return nil })
	}
	return l.columns, l.cells
}

// layouts has the built-in kinds with more columns than a name and an age.
var layouts = sync.OnceValue(func() map[string]layout {
	all := map[string]layout{}
	addWorkloads(all)
	addNetwork(all)
	addCluster(all)
	return all
})

// columns declares a layout. Its headings are separated by "|". One that begins with "+" is only printed with -o wide,
// and one that ends with "#" is a number. cells returns those of all columns but Name and Age.
func columns[T kinds.Object](headings string, cells func(o T, now time.Time) []any) layout {
	var defined []metav1.TableColumnDefinition
	for heading := range strings.SplitSeq(headings, "|") {
		c := metav1.TableColumnDefinition{Name: strings.Trim(heading, "+#"), Type: "string"}
		if strings.HasPrefix(heading, "+") {
			c.Priority = 1
		}
		if strings.HasSuffix(heading, "#") {
			c.Type = "integer"
		}
		if c.Name == "Name" {
			c.Format = "name"
		}
		defined = append(defined, c)
	}
	return layout{defined, func(o kinds.Object, now time.Time) []any {
		own := cells(o.(T), now)
		row := make([]any, len(defined))
		for i, c := range defined {
			switch c.Name {
			case "Name":
				row[i] = o.GetName()
			case "Age":
				row[i] = age(o.GetCreationTimestamp(), now)
			default:
				row[i], own = own[0], own[1:]
			}
		}
		return row
	}}
}

func age(since metav1.Time, now time.Time) string {
	if since.IsZero() {
		return unknown
	}
	return duration.HumanDuration(max(0, now.Sub(since.Time)))
}

// list joins texts, or says that there are none.
func list(texts []string) string { return cmp.Or(strings.Join(texts, ","), none) }
