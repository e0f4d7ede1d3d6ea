package query

import (
	"testing"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
)

func TestJobStatuses(t *testing.T) {
	s := newStage()
	for _, id := range []string{"b", "c", "a"} {
		s.job(model.DefaultNamespace, id, nil)
	}
	for want, r := range map[string]msg.JobStatusesRequest{
		"ac|b|": {QueryOptions: msg.QueryOptions{PerPage: 2}},
		"bc|a|": {QueryOptions: msg.QueryOptions{PerPage: 2, Reverse: true}},
		"c|":    {QueryOptions: msg.QueryOptions{Filter: `Name == "c"`}},
		"ab|":   {Jobs: []model.NamespacedID{{ID: "b"}, {ID: "a"}, {ID: "a"}, {ID: "c", Namespace: "other"}}},
	} {
		got := ""
		for more := true; more && len(got) < 10; more = r.NextToken != "" {
			out, err := msg.JobStatuses.Call(t.Context(), s.call, &r)
			if err != nil {
				t.Fatal(err)
			}
			for _, j := range out.Jobs {
				got += j.ID
			}
			got, r.NextToken = got+"|", out.NextToken
		}
		if got != want {
			t.Errorf("pages %q, want %q", got, want)
		}
	}
}
