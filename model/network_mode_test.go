package model

import (
	"fmt"
	"strings"
	"testing"
)

func TestNamedNetworks(t *testing.T) {
	for _, c := range []struct{ mode, name, value, want string }{
		{"cni/lan", "IP", "10.0.0.1", ""},
		{"plugin/veth", "IP", "10.0.0.1", ""},
		{"cni/", "IP", "", "not the name of a network"},
		{"cni/a/b", "IP", "", "not the name of a network"},
		{"bridge", "IP", "", "takes no arguments"},
		{"cni/lan", "A", "1;B=2", "cannot be passed"},
		{"cni/lan", "NOMAD_NAMESPACE", "other", "is reserved"},
		{"cni/lan", "NOMAD_JOB_NAME", "web", ""},
	} {
		j := minimal()
		j.TaskGroups[0].Networks = []*NetworkResource{{Mode: c.mode, CNI: &CNIConfig{Args: map[string]string{c.name: c.value}}}}
		j.Canonicalize()
		v := &validator{job: j}
		v.networks(JobPath, j.TaskGroups[0])
		problems := append(v.problems, Unsupported(j)...)
		if (len(problems) == 0) != (c.want == "") || !strings.Contains(fmt.Sprint(problems), c.want) {
			t.Errorf("%+v: %v", c, problems)
		}
	}
}
