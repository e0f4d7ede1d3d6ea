package kubernetes

import (
	"slices"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/model"
)

// Each step applies an Ingress to a cluster that may have its IngressClass, may list that class, or may hide the list.
func TestIngressFollowsItsClass(t *testing.T) {
	for class, steps := range map[string][]string{
		"nginx":    {"/a served", "/a installed served", "/b installed closed", "/b closed", "/b listed served", "/b installed closed"},
		"internal": {"/a installed closed", "/a installed listed served", "/b installed hidden served", "/b closed", "/c hidden closed"},
	} {
		m := &memory{jobs: map[string]string{}}
		for i, step := range steps {
			o := convert.Options{
				ClusterObjects: func(_, kind string) [][]byte {
					if kind != "IngressClass" || !hasWord(step, "installed") {
						return nil
					}
					return [][]byte{[]byte(`{"metadata":{"name":"` + class + `"},"spec":{"controller":"example.com/proxy"}}`)}
				},
				ServedClasses: func() ([]string, bool) {
					if hasWord(step, "listed") {
						return []string{class}, true
					}
					return nil, !hasWord(step, "hidden")
				},
			}
			text := application("web") + ingress("i", "", "ingressClassName: "+class+", "+ruleTo(strings.Fields(step)[0], "web"))
			r, err := Apply([]convert.Source{{Name: "f", Data: []byte(text)}}, o, m)
			if err != nil {
				t.Fatal(err)
			}
			refusal := slices.ContainsFunc(r.Notes, func(n convert.Note) bool { return n.Verdict == refused })
			if job := string(r.Jobs[0].HCL); refusal || strings.Contains(job, "route {") != hasWord(step, "served") {
				t.Fatalf("%s, step %d, %s: %v\n%s", class, i, step, r.Notes, job)
			}
			m.records = append([]*model.Variable{}, r.Records...)
		}
	}
}
