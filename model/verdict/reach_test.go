package verdict_test

import (
	"testing"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/verdict"
)

func TestReach(t *testing.T) {
	for name, c := range map[string]struct {
		problems []string // one for each route
		proxies  int
		want     verdict.Code
	}{
		"no route":               {nil, 0, ""},
		"a route is served":      {[]string{"taken", ""}, 1, ""},
		"another job has it":     {[]string{"taken"}, 1, verdict.NotRouted},
		"no node has an ingress": {[]string{""}, 0, verdict.NoIngress},
	} {
		job := newService("web")
		rows := []any{job}
		for i, problem := range c.problems {
			rows = append(rows, &routing.Entry{Namespace: job.Namespace, JobID: job.ID, Number: i, Host: "a.test", Route: &model.Route{}, Problem: problem})
		}
		if got := verdict.Reach(storeOf(rows...).Snapshot(), job, &routing.Nodes{Count: c.proxies}); got.Code != c.want {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}
