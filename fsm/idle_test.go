package fsm_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
)

// idleJob has the groups web and api, both behind a route with an idle time.
func idleJob(version string) *fsm.RegisterJob {
	c := routedJob("default", "shop", &model.Route{Hosts: []string{"web"}, Idle: time.Minute})
	api := *routedJob("default", "api", &model.Route{Hosts: []string{"api"}, Idle: time.Minute}).Job.TaskGroups[0]
	api.Name = "api"
	c.Job.TaskGroups = append(c.Job.TaskGroups, &api)
	c.Job.Meta = map[string]string{"version": version}
	return c
}

func TestWhatEndsIdleness(t *testing.T) {
	scale := func(group string, count int) fsm.Body {
		return &fsm.ScaleJob{Namespace: "default", ID: "shop", Group: group, Count: count}
	}
	for name, c := range map[string]struct {
		change fsm.Body
		// want has the idle groups, and then those that a request would start.
		want string
	}{
		"the same job again":    {idleJob("2"), "[web] [web api]"},
		"another group's count": {scale("api", 3), "[web] [web api]"},
		"a changed job":         {idleJob("3"), "[] [web api]"},
		"a revert":              {&fsm.RevertJob{Namespace: "default", ID: "shop", DeploymentID: "d"}, "[] [web api]"},
		"its own count":         {scale("web", 1), "[] [web api]"},
		"a count of 0":          {scale("web", 0), "[] [ api]"},
		"a stop":                {&fsm.DeregisterJob{Namespace: "default", ID: "shop"}, "[] []"},
	} {
		m := newMachine(t)
		m.must(&fsm.FeatureLevel{Level: levelAutoscaling})
		m.must(idleJob("1"))
		m.must(idleJob("2"))
		before := m.snap().Job("default", "shop")
		stop := func(id string) fsm.Body {
			eval := &model.Evaluation{ID: id, Namespace: "default", JobID: "shop", Status: model.EvalPending, JobModifyIndex: before.JobModifyIndex}
			return &fsm.SetIdle{Group: "web", Idle: true, Eval: eval}
		}
		m.must(stop("first"))
		idle := m.snap().Job("default", "shop")
		if !idle.IsIdle("web") || idle.Version != before.Version || idle.Status != model.JobStatusRunning || m.snap().Eval("first") == nil ||
			len(m.snap().ScalingEvents("default", "shop").Groups["web"]) != 1 || m.snap().JobVersion("default", "shop", idle.Version).Idle != nil {
			t.Fatalf("after the stop: %+v", idle)
		}
		m.must(c.change)
		if m.snap().Job("default", "shop").JobModifyIndex != before.JobModifyIndex {
			m.must(stop("late")) // decided before the change
		}
		var startable []string
		for e := range m.snap().Routes() {
			startable = append(startable, e.IdleGroup)
		}
		if got := fmt.Sprint(m.snap().Job("default", "shop").Idle, startable); got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}

// The count of an autoscaled group changes without a new version.
func TestRequestsStartNoAutoscaledGroupWithCountZero(t *testing.T) {
	m := newMachine(t)
	m.must(&fsm.FeatureLevel{Level: levelAutoscaling})
	job := routedJob("default", "shop", &model.Route{Hosts: []string{"web"}, Idle: time.Minute})
	job.Job.TaskGroups[0].Scaling = &model.ScalingPolicy{Enabled: true, Max: 3, Metrics: []*model.ScalingMetric{{Name: "queue", Query: "q", Value: 1}}}
	m.must(job)
	for count, want := range []string{"", "web"} {
		m.must(&fsm.ScaleJob{Namespace: "default", ID: "shop", Group: "web", Count: count})
		if got := slices.Collect(m.snap().Routes())[0].IdleGroup; got != want {
			t.Errorf("with count %d, requests start %q", count, got)
		}
	}
}

func TestAutoscaledGroupComesBackWithItsMinimum(t *testing.T) {
	m := newMachine(t)
	m.must(&fsm.FeatureLevel{Level: levelAutoscaling})
	c := routedJob("default", "shop", &model.Route{Hosts: []string{"web"}, Idle: time.Minute})
	c.Job.TaskGroups[0].Count = 5
	c.Job.TaskGroups[0].Scaling = &model.ScalingPolicy{Enabled: true, Min: 2, Max: 9, Requests: 10}
	m.must(c)
	before := m.snap().Job("default", "shop")
	for _, idle := range []bool{true, false} {
		eval := &model.Evaluation{ID: fmt.Sprint(idle), Namespace: "default", JobID: "shop", Status: model.EvalPending, JobModifyIndex: before.JobModifyIndex}
		m.must(&fsm.SetIdle{Group: "web", Idle: idle, Eval: eval})
		if job := m.snap().Job("default", "shop"); job.IsIdle("web") != idle || job.TaskGroups[0].Count != 2 || job.Version != before.Version {
			t.Errorf("version %d has count %d, and %v are idle", job.Version, job.TaskGroups[0].Count, job.Idle)
		}
	}
}
