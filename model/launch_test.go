package model

import (
	"strings"
	"testing"
)

func encode() *Job {
	return &Job{
		ID: "encode", Name: "encode", Type: JobTypeBatch, Version: 4, Stable: true, Status: JobStatusRunning, SubmitTime: 7,
		Meta:             map[string]string{"user": "nobody", "team": "video"},
		ParameterizedJob: &ParameterizedJobConfig{Payload: PayloadOptional, MetaRequired: []string{"user"}, MetaOptional: []string{"size"}},
	}
}

func TestCheck(t *testing.T) {
	long := strings.Repeat("x", MaxDispatchMetaBytes)
	for _, c := range []struct {
		name    string
		change  func(*Job)
		payload string
		meta    map[string]string
		want    string // "" = allowed
	}{
		{"allowed", nil, "p", map[string]string{"user": "x", "size": "1"}, ""},
		{"an empty value is one", nil, "", map[string]string{"user": ""}, ""},
		{"missing", nil, "", nil, `requires meta that the dispatch does not have: "user"`},
		{"unknown", nil, "", map[string]string{"user": "x", "b": "", "a": ""}, `does not allow this meta: "a", "b"; it allows size, user`},
		{"none allowed", func(j *Job) { j.ParameterizedJob = &ParameterizedJobConfig{} }, "", map[string]string{"a": ""}, "it allows none"},
		{"too much meta", nil, "", map[string]string{"user": long}, "at most 65536"},
		{"NUL", nil, "", map[string]string{"user": "a\x00"}, "contains NUL"},
		{"payload required", func(j *Job) { j.ParameterizedJob.Payload = PayloadRequired }, "", map[string]string{"user": "x"}, "requires a payload"},
		{"payload forbidden", func(j *Job) { j.ParameterizedJob.Payload = PayloadForbidden }, "p", map[string]string{"user": "x"}, "forbids a payload"},
		{"payload too long", nil, long, map[string]string{"user": "x"}, "at most 16384"},
		{"stopped", func(j *Job) { j.Stop = true }, "", map[string]string{"user": "x"}, "it is stopped"},
		{"a child", func(j *Job) { j.Dispatched = true }, "", map[string]string{"user": "x"}, "not parameterized"},
	} {
		j := encode()
		if c.change != nil {
			c.change(j)
		}
		err := j.CheckDispatch([]byte(c.payload), c.meta)
		if (err == nil) != (c.want == "") || err != nil && (!strings.Contains(err.Error(), c.want) || CodeOf(err) != CodeInvalid) {
			t.Errorf("%s: %v, want %q", c.name, err, c.want)
		}
	}
}

func TestChildren(t *testing.T) {
	parent := encode()
	child := parent.DispatchedChild(DispatchID("encode", "big", 5, "abcdef01"), []byte("p"), map[string]string{"user": "jane"})
	if child.ID != "encode/dispatch-big-5-abcdef01" || child.Name != child.ID || child.ParentID != "encode" ||
		!child.Dispatched || string(child.Payload) != "p" ||
		child.Meta["user"] != "jane" || child.Meta["team"] != "video" || child.Version != 0 || child.Stable || child.Status != "" || child.SubmitTime != 0 {
		t.Errorf("dispatched: %+v", child)
	}
	if child.IsTemplate() || !parent.IsTemplate() || parent.Meta["user"] != "nobody" {
		t.Error("a child launches nothing, and leaves its parent as it is")
	}
	cron := &Job{ID: "backup", Periodic: &PeriodicConfig{Spec: "@daily"}}
	slot := cron.PeriodicChild(PeriodicID("backup", 86400))
	if slot.ID != "backup/periodic-86400" || slot.ParentID != "backup" || slot.Periodic != nil || slot.Dispatched || slot.IsTemplate() || cron.Periodic == nil {
		t.Errorf("periodic: %+v", slot)
	}
	if id := DispatchID("encode", "", 5, "abcdef01"); id != "encode/dispatch-5-abcdef01" {
		t.Error(id)
	}
	if CheckJobUpdate(parent, encode()) != nil || CheckJobUpdate(parent, cron) == nil || CheckJobUpdate(slot, &Job{ID: slot.ID}) == nil {
		t.Error("a job stays of its kind")
	}
}

func TestOver(t *testing.T) {
	type evals = []*Evaluation
	eval := func(trigger, status string, made, changed uint64) *Evaluation {
		return &Evaluation{TriggeredBy: trigger, Status: status, CreateIndex: made, SnapshotIndex: made, ModifyIndex: changed}
	}
	yes := true
	first, node := eval(TriggerJobRegister, EvalComplete, 10, 11), eval(TriggerNodeUpdate, EvalPending, 30, 30)
	ended := Allocation{ClientStatus: ClientFailed, ModifyIndex: 20}
	forced := ended
	forced.DesiredTransition.ForceReschedule = &yes
	for name, c := range map[string]struct {
		alloc Allocation
		evals evals
		over  bool
	}{
		"a node joins":             {ended, evals{first, node}, true},
		"two nodes join":           {ended, evals{node, first, eval(TriggerNodeUpdate, EvalCancelled, 29, 31)}, true},
		"alloc stop after the end": {ended, evals{first, eval(TriggerAllocStop, EvalPending, 20, 20)}, true},
		"still runs":               {Allocation{ClientStatus: ClientRunning}, evals{first, node}, false},
		"forced":                   {forced, evals{first, node}, false},
		"a new version":            {ended, evals{eval(TriggerJobRegister, EvalComplete, 5, 6), node}, false},
		"waits for room":           {ended, evals{first, eval(TriggerQueuedAllocs, EvalBlocked, 11, 11), node}, false},
		"a retry was superseded":   {ended, evals{node, first, eval(TriggerRetryFailed, EvalCancelled, 20, 31)}, false},
		"half a plan was applied":  {ended, evals{first, eval(TriggerNodeUpdate, EvalPending, 19, 20)}, false},
	} {
		if got := (&Job{JobModifyIndex: 10}).ChildIsOver([]*Allocation{&c.alloc}, c.evals); got != c.over {
			t.Errorf("%s: over is %v", name, got)
		}
	}
}
