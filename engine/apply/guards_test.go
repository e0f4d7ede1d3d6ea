package apply

import (
	"testing"

	"github.com/steppe-project/steppe/model"
)

func TestGuardedRouteMovesWithoutAGap(t *testing.T) {
	job := func(routes ...*model.Route) *model.Job {
		return &model.Job{TaskGroups: []*model.TaskGroup{{Services: []*model.Service{{Routes: routes}}}}}
	}
	open := &model.Route{Hosts: []string{"a.com"}, Path: "/", Weight: 1}
	staff := &model.Route{Hosts: []string{"a.com"}, Path: "/staff", Weight: 1, Allow: []string{"10.0.0.1"}}
	gives := &Step{What: "gives", unguards: unguards(job(open, staff), job(open))}
	takes := &Step{What: "takes", unguards: unguards(job(), job(staff))}
	keeps := &Step{What: "keeps", unguards: unguards(job(open, staff), job(staff))}
	got := ""
	for _, st := range unguardingLast([]*Step{gives, takes, keeps}) {
		got += st.What + " "
	}
	if got != "takes keeps gives " {
		t.Errorf("the order is %s", got)
	}
}
