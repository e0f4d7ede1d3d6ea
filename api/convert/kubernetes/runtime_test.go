package kubernetes

import (
	"strings"
	"testing"

	"github.com/steppe-project/steppe/api/convert"
)

func TestRuntimeClassChoosesTheHandler(t *testing.T) {
	const class = `{"kind": "RuntimeClass", "apiVersion": "node.k8s.io/v1", "metadata": {"name": "gvisor"}, "handler": "runsc"}`
	stored := convert.Options{ClusterObjects: func(_, kind string) [][]byte {
		return map[string][][]byte{runtimeClassKind: {[]byte(class)}}[kind]
	}}
	pod := workloadOf("Deployment", "", "runtimeClassName: gvisor,", "")
	for _, c := range []struct {
		files   string
		cluster convert.Options
		want    string
	}{
		{pod + "\n---\n" + class, convert.Options{}, `runtime = "runsc"`},
		{pod + strings.Replace(class, `"handler"`, `"scheduling": {"nodeSelector": {"a": "b"}}, "handler"`, 1), convert.Options{}, `"${meta.a}" value = "b"`},
		{pod + strings.Replace(class, `"handler"`, `"overhead": {"podFixed": {"memory": "100Mi"}}, "handler"`, 1), convert.Options{}, "memory = 164"},
		{pod, stored, `runtime = "runsc"`},
		{pod, convert.Options{}, `runtime = "gvisor"`},
	} {
		if got := strings.Join(strings.Fields(outcomeWith(t, c.files, c.cluster)), " "); !strings.Contains(got, c.want) || strings.Contains(got, "refused") {
			t.Errorf("%s\nlacks %s:\n%s", c.files, c.want, got)
		}
	}
}
