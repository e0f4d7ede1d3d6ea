package server_test

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"testing"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/operation"
	"github.com/steppe-project/steppe/model/restart"
)

func TestAnInstanceWithAnAnonymousVolumeStopsFirst(t *testing.T) {
	withVisitors(t, "in a restart, an update and a drain", webFile("a", 1), func(v *visited) {
		v.everywhere(func(m *fakeMachine) { m.anonymous = []string{"/data"} })
		v.deploy(webFile("b", 1), model.DeploymentSuccessful)
		v.settles(1, 1)
		first := v.live()[0]

		v.restart(restart.Request{}, operation.Done)
		v.keeps([]string{first.ID})

		v.deploy(webFile("c", 1), model.DeploymentSuccessful)
		second := v.live()[0]
		if second.PreviousAllocation != first.ID || second.NodeID != first.NodeID {
			v.fail("the successor is on %s, and follows %q", second.NodeName, second.PreviousAllocation)
		}

		v.locked(func() { v.fewest = 1 })
		v.drain(second.NodeName)
		v.settles(1, 0)
	})
}

// volumes returns the volumes of the job web, with the paths at which it has them.
func (v *visited) volumes() string {
	u := apps.Units(v.state().Job(model.DefaultNamespace, "web"))[0]
	return fmt.Sprint(seq.Map(u.Task.VolumeMounts, func(m *model.VolumeMount) string {
		r := u.VolumeAt(m.Destination)
		return r.Source + ":" + m.Destination + r.AccessMode
	}))
}

func (v *visited) change(c apps.Change) error {
	out, err := msg.AppChange.Call(v.ctx, v.call, &msg.AppChangeRequest{Name: "web", Change: c})
	if err == nil {
		v.awaitRelease(out.Result.Release)
	}
	return err
}

func (v *visited) awaitRelease(r *apps.Release) {
	v.until("the release ends", func() bool { return !v.state().Release(r.Namespace, r.App, r.Number).Status.Active() })
}

func TestAReleaseKeepsDataOrStops(t *testing.T) {
	has := func(data ...apps.Data) func(*fakeMachine) { return func(m *fakeMachine) { m.data = data } }
	uploads, newValue := apps.Data{Path: "/app/uploads", Kind: apps.DataFolder}, apps.Change{Env: map[string]string{"MODE": "new"}}

	withVisitors(t, "one instance, in a release that is taken back", webFile("a", 1), func(v *visited) {
		v.everywhere(has(uploads, apps.Data{Path: "/app/db", Kind: apps.DataSQLite}, apps.Data{Path: "/data", Kind: apps.DataExclusive}))
		if err := v.change(apps.Change{Image: "shop:" + brokenCode, Env: map[string]string{"CODE": brokenCode}}); err != nil {
			v.fail("%v", err)
		}
		v.says(codeOf(v.state().Job(model.DefaultNamespace, "web")), "a")
		v.says(v.volumes(), "[web.app-db:/.kept/app/db web.app-uploads:/app/uploads web.data:/data"+model.AccessSingleWriter+"]")
	})
	withVisitors(t, "several instances", webFile("a", 2), func(v *visited) {
		if err := v.change(apps.Change{Env: map[string]string{"MODE": "old"}}); err != nil {
			v.fail("without data: %v", err)
		}
		v.everywhere(has(uploads))
		before := v.liveIDs()
		v.says(fmt.Sprint(v.change(newValue)), "steppe set web -disposable /app/uploads")
		v.keeps(before)

		v.awaitRelease(ask(v.site, msg.Rollback, &msg.RollbackRequest{Name: "web"}).Result.Release)
		newValue.Disposable = []string{"/app"}
		if err := v.change(newValue); err != nil {
			v.fail("with a disposable folder: %v", err)
		}
		v.says(v.volumes(), "[]")
	})
	withVisitors(t, "uploads among the code", webFile("a", 1), func(v *visited) {
		v.everywhere(has(apps.Data{Path: "/app", Kind: apps.DataAmongCode}))
		v.says(fmt.Sprint(v.change(apps.Change{Env: map[string]string{"MODE": "new"}})), "move them to a directory of their own with steppe exec")
	})
}

// answerForContainers has the shop's node say that its containers have written nothing.
func (s *shop) answerForContainers() {
	node := rpc.NewServer(rpc.Config{Logger: slog.New(slog.DiscardHandler)})
	rpc.Handle(node, msg.ClientWritten, func(context.Context, *msg.LayersRequest) (*apps.Written, error) { return &apps.Written{}, nil })
	var serving sync.WaitGroup
	s.t.Cleanup(serving.Wait)
	serving.Go(func() {
		_ = rpc.ServeTunnel(s.t.Context(), s.call, rpc.NodeHello{NodeID: s.node.ID, Secret: s.node.SecretID}, node) // it ends with the test
	})
}

func TestAJobWithAnAnonymousVolumeIsNotRenamed(t *testing.T) {
	withVisitors(t, "by pruning", webFile("a", 1), func(v *visited) {
		v.everywhere(func(m *fakeMachine) { m.anonymous = []string{"/data"} })
		v.deploy(webFile("b", 1), model.DeploymentSuccessful)
		renamed := webFile("b", 1)
		renamed.ID, renamed.Name = "site", "site"
		_, err := msg.ObjectsWrite.Call(v.ctx, v.call, &msg.ObjectsWriteRequest{
			Jobs: []msg.JobRegisterRequest{{Job: renamed}}, Purge: []msg.JobDeregisterRequest{{JobID: "web", Purge: true}},
		})
		v.says(fmt.Sprint(err), "job site would start without the data that job web has in no named volume")
	})
}

func TestAHandoverEndsWhenTheOldInstanceTurnsOutToHaveData(t *testing.T) {
	withVisitors(t, "in a restart", webFile("a", 1), func(v *visited) {
		old := v.live()[0]
		plan := ask(v.site, msg.JobRestart, &msg.RestartRequest{Name: "web"}).Plan
		v.until("the successor is placed", func() bool { return len(v.live()) == 2 })
		v.everywhere(func(m *fakeMachine) { m.anonymous = []string{"/"} })
		v.locked(func() { v.machines[old.NodeName].processes[old.ID].reported = "" })
		v.until("the restart ends", func() bool { return !v.state().Operation(plan.Operation.ID).Status.Active() })
		if op := v.state().Operation(plan.Operation.ID); op.Status != operation.Done || !v.state().Alloc(old.ID).Terminal() {
			v.fail("the restart is %s, and the old instance is to %s", op.Status, v.state().Alloc(old.ID).DesiredStatus)
		}
	})
}
