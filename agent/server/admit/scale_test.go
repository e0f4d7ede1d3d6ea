package admit

import (
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
)

// plan applies a decision on job web as it is now: a deployment, and an instance.
func (s *stage) plan(d *model.Deployment, evalID, allocID, nodeID string) {
	job := s.Store.Snapshot().Job(model.DefaultNamespace, "web")
	done := *s.Store.Snapshot().Eval(evalID)
	done.Status = model.EvalComplete
	p := &model.Plan{EvalID: evalID, Namespace: job.Namespace, JobID: job.ID, JobVersion: job.Version, Eval: &done, Deployment: d}
	if allocID != "" {
		p.Groups = []*model.PlanGroup{{TaskGroup: "g", Resources: &model.AllocatedResources{}, Placements: []*model.Placement{{ID: allocID, NodeID: nodeID}}}}
	}
	s.Must(&fsm.ApplyPlan{Plan: p})
}

// TestScaleKeepsOperatorsWord: a new count makes a new version, whose deployment would forget
// that the one before was paused, failed, or waits with its canaries.
func TestScaleKeepsOperatorsWord(t *testing.T) {
	for _, c := range []struct{ name, status, want string }{
		{"running", model.DeploymentRunning, ""},
		{"canaries", "", "job scaling blocked due to active deployment: its canaries wait"},
		{"paused", model.DeploymentPaused, "job scaling blocked due to active deployment: it is paused"},
		{"failed", model.DeploymentFailed, "an operator failed the deployment of version 1"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newStage()
			n := goodNode()
			n.Status, n.NodePool = model.NodeStatusReady, model.DefaultNodePool
			s.Must(&fsm.RegisterNode{Node: n})
			s.plan(nil, s.register(t, &msg.JobRegisterRequest{Job: web()}).EvalID, "a1", n.ID)
			next := web()
			next.TaskGroups[0].Tasks[0].Env = map[string]string{"V": "1"}
			eval := s.register(t, &msg.JobRegisterRequest{Job: next}).EvalID
			d := model.NewDeployment("d1", s.Store.Snapshot().Job(model.DefaultNamespace, "web"),
				time.Unix(0, 0), func(*model.TaskGroup) bool { return c.status == "" })
			if c.status == "" {
				d.TaskGroups["g"].DesiredCanaries = 1
			}
			s.plan(d, eval, "", "")
			if c.status != "" && c.status != model.DeploymentRunning {
				if _, err := msg.DeploymentStatus.Call(t.Context(), s.call, &msg.DeploymentStatusRequest{DeploymentID: "d1", Status: c.status}); err != nil {
					t.Fatal(err)
				}
			}
			scale := func(count int64) error {
				_, err := msg.JobScale.Call(t.Context(), s.call, &msg.JobScaleRequest{JobID: "web", Group: "g", Count: &count})
				return err
			}
			if err := scale(1); err != nil {
				t.Errorf("to what it is: %v", err)
			}
			if err := scale(5); (err == nil) != (c.want == "") ||
				err != nil && (model.CodeOf(err) != model.CodeInvalid || !strings.Contains(err.Error(), c.want)) {
				t.Errorf("%v, want %q", err, c.want)
			}
		})
	}
}

// Each step is a verb and a number; "=" expects a count.
func TestScaledCountStays(t *testing.T) {
	for _, story := range []string{
		"run 2 scale 5 run 2 = 5 run 2 = 5 run 3 = 3 run 2 = 2",
		"run 2 scale 0 stop 0 run 2 = 0",
		"run 2 " + strings.Repeat("scale 3 scale 4 ", fsm.MaxScalingEvents) + "run 2 = 4",
		"run 2 scale 5 run 5 run 2 = 2",
		"run 2 scale 5 register 2 = 2 run 2 = 2",
		"run 2 scale 5 register 5 run 2 = 5",
		"run 2 scale 5 inspected 2 = 2",
		"run 2 scale 5 inspected 5 run 2 = 5",
		"run 2 scale 5 preserve 3 = 5 run 2 = 5",
		"run 2 scale 9 max 4 = 4 run 2 = 4",
		"run 2 scale 5 scale 7 revert 1 = 5 run 2 = 5",
		"run 3 run 2 scale 5 revert 0 = 3 run 2 = 2",
		"run 2 scale 5 stop 1 run 2 = 2",
	} {
		s := newStage()
		for step := range slices.Chunk(strings.Fields(story), 2) {
			n, _ := strconv.Atoi(step[1])
			if step[0] != "=" {
				s.countStep(t, step[0], n)
			} else if got := s.Store.Snapshot().Job(model.DefaultNamespace, "web").TaskGroups[0].Count; got != n {
				t.Errorf("%s: count %d, want %d", story, got, n)
			}
		}
	}
}

func (s *stage) countStep(t *testing.T, verb string, n int) {
	job := web()
	job.TaskGroups[0].Count = n
	var err error
	switch verb {
	case "scale":
		_, err = msg.JobScale.Call(t.Context(), s.call, &msg.JobScaleRequest{JobID: "web", Group: "g", Count: new(int64(n))})
	case "revert":
		_, err = msg.JobRevert.Call(t.Context(), s.call, &msg.JobRevertRequest{JobID: "web", Version: uint64(n)})
	case "stop":
		_, err = msg.JobDeregister.Call(t.Context(), s.call, &msg.JobDeregisterRequest{JobID: "web", Purge: n == 1})
	case "max":
		job.TaskGroups[0].Count, job.TaskGroups[0].Scaling = 2, &model.ScalingPolicy{Enabled: true, Max: int64(n)}
		s.register(t, &msg.JobRegisterRequest{Job: job, KeepScaled: true})
	case "inspected":
		job.JobModifyIndex = s.Store.Snapshot().Job(model.DefaultNamespace, "web").JobModifyIndex
		fallthrough
	case "run", "register", "preserve":
		s.register(t, &msg.JobRegisterRequest{Job: job, KeepScaled: verb != "register", PreserveCounts: verb == "preserve"})
	}
	if err != nil {
		t.Fatal(verb, err)
	}
}
