package compat

import (
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/nomad/api"
)

// TestScalingPolicies does what nomad-autoscaler does: it looks for policies, waits for each
// to change, and scales within the bounds.
func TestScalingPolicies(t *testing.T) {
	c := client(t)
	job := sleeper("scaled", 1)
	job.TaskGroups[0].Scaling = &api.ScalingPolicy{
		Min: ptr(int64(1)), Max: ptr(int64(2)),
		Policy: map[string]any{"cooldown": "13m", "check": []any{map[string]any{"load": []any{map[string]any{"target": 70}}}}},
	}
	allocs := register(t, c, job, 1)
	list, meta, err := c.Scaling().ListPolicies(&api.QueryOptions{Params: map[string]string{"job": "scaled"}})
	if err != nil || len(list) != 1 || !list[0].Enabled || list[0].Type != "horizontal" || list[0].Target["Group"] != "g" {
		t.Fatalf("list: %v %+v", err, list)
	}
	id := list[0].ID
	p, read, err := c.Scaling().GetPolicy(id, nil)
	if err != nil || *p.Min != 1 || *p.Max != 2 || p.Policy["cooldown"] != "13m" || p.Target["Job"] != "scaled" || p.Namespace != "default" {
		t.Fatalf("policy: %v %+v", err, p)
	}
	info, _, err := c.Jobs().Info("scaled", nil)
	if err != nil || info.TaskGroups[0].Scaling.ID != id || !*info.TaskGroups[0].Scaling.Enabled {
		t.Fatalf("job: %v %+v", err, info.TaskGroups[0].Scaling)
	}
	if _, _, err := c.Jobs().Scale("scaled", "g", ptr(3), "too much", false, nil, nil); err == nil ||
		!strings.Contains(err.Error(), "greater than scaling policy maximum: 3 > 2") {
		t.Fatalf("scaled beyond the maximum: %v", err)
	}
	if _, _, err := c.Jobs().Scale("scaled", "g", ptr(2), "more", false, nil, nil); err != nil {
		t.Fatal(err)
	}
	// A changed policy wakes who waits for it, and leaves the tasks alone.
	time.AfterFunc(50*time.Millisecond, func() {
		info.TaskGroups[0].Scaling.Max, info.TaskGroups[0].Count = ptr(int64(5)), ptr(2)
		if _, _, err := c.Jobs().Register(info, nil); err != nil {
			t.Error(err)
		}
	})
	p, _, err = c.Scaling().GetPolicy(id, &api.QueryOptions{WaitIndex: read.LastIndex, WaitTime: time.Minute})
	if err != nil || *p.Max != 5 || p.ModifyIndex <= read.LastIndex {
		t.Fatalf("after the change: %v %+v", err, p)
	}
	until(t, "two instances, the first among them", func() (bool, error) {
		now, err := runningAllocs(c, "scaled")
		return len(now) == 2 && (now[0].ID == allocs[0].ID || now[1].ID == allocs[0].ID), err
	})
	if _, _, err := c.Jobs().Deregister("scaled", false, nil); err != nil {
		t.Fatal(err)
	}
	list, _, err = c.Scaling().ListPolicies(&api.QueryOptions{WaitIndex: meta.LastIndex, Params: map[string]string{"job": "scaled"}})
	if err != nil || len(list) != 0 {
		t.Fatalf("of a stopped job: %v %+v", err, list)
	}
	if _, _, err := c.Scaling().GetPolicy(id, nil); err == nil || !strings.Contains(err.Error(), "policy not found") {
		t.Fatalf("policy of a stopped job: %v", err)
	}
}
