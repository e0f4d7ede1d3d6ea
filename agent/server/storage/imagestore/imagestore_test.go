package imagestore

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/copies"
)

func TestTwoNodesHoldEachImage(t *testing.T) {
	w := newWorld(t, "a")
	w.loadOn("a", "one")
	w.heldBy("one", "a")

	w.join("b", "amd64").full = true
	w.heldBy("one", "a")
	says(t, w.log.Store.Snapshot().Image(digestOf("one")).Problem, "the disk is full")
	w.nodes["b"].full = false
	w.heldBy("one", "a", "b")

	w.join("c", "amd64")
	w.heldBy("one", "a", "b")
	w.setStatus("a", model.NodeStatusDown)
	w.heldBy("one", "a", "b", "c")

	t.Log("a node that is to leave keeps its copy until the others have been checked, which finds them damaged")
	w.setStatus("a", model.NodeStatusReady)
	w.log.Must(&fsm.NodeEligibility{NodeID: "b", Eligibility: "ineligible"})
	w.nodes["a"].held[digestOf("one")] = "bad"
	w.nodes["c"].held[digestOf("one")] = "bad"
	w.heldBy("one", "a", "c")

	t.Log("a new leader notices an emptied disk")
	clear(w.nodes["c"].held)
	w.surveys.Clear()
	w.heldBy("one", "a", "c")
}

func TestLostImageIsNamedAndFoundAgain(t *testing.T) {
	w := newWorld(t, "a")
	job := w.run(web)
	says(t, Missing(w.log.Store.Snapshot(), job, nil), "does not hold the image localhost/web:1")
	w.loadOn("a", "one")
	if got := Missing(w.log.Store.Snapshot(), job, nil); got != nil {
		t.Errorf("missing = %q, want nothing", got)
	}
	says(t, Missing(w.log.Store.Snapshot(), job, []string{"a"}), "are down (a): bring one back, or load")

	w.log.Must(&fsm.DeregisterNodes{NodeIDs: []string{"a"}})
	delete(w.nodes, "a")
	w.join("b", "amd64")
	w.heldBy("one")
	says(t, w.Deliver(t.Context(), "b", "default", digestOf("one")),
		"is gone, because no node holds it and no backup has it: load the same archive again with steppe image load")

	w.join("repaired", "amd64").held[digestOf("one")] = "one"
	w.heldBy("one", "b", "repaired")
}

func (w *world) runs(job *model.Job, nodeID, content string) {
	w.t.Helper()
	g := job.TaskGroups[0]
	if got := Digest(w.log.Store.Snapshot(), successor(copies.User{Job: job, Group: g}, nodeID), g.Tasks[0], nodeID); got != digestOf(content) {
		w.t.Errorf("version %d runs %q on node %s, want the digest of %q", job.Version, got, nodeID, content)
	}
}

func TestImageStaysWhileAVersionNamesIt(t *testing.T) {
	w := newWorld(t, "a")
	w.loadOn("a", "one")
	first := w.run(web)
	w.loadOn("a", "never run")
	w.loadOn("a", "two")
	w.runs(first, "a", "one")
	w.runs(w.run(web), "a", "two")
	w.heldBy("never run")
	w.heldBy("one", "a")

	w.log.Must(&fsm.RevertJob{Namespace: "default", ID: "shop", Version: first.Version, DeploymentID: "d"})
	w.runs(w.job(), "a", "one")
	for reverted := w.job().Version; w.log.Store.Snapshot().JobVersion("default", "shop", reverted) != nil; w.run("redis") {
		w.heldBy("one", "a")
	}
	w.heldBy("one")
	w.heldBy("two", "a") // it has its name
}

func TestImageStaysForAJobInTheTrash(t *testing.T) {
	w := newWorld(t, "a")
	w.loadOn("a", "one")
	w.run(web)
	w.log.Must(&fsm.DeregisterJob{Namespace: "default", ID: "shop", Purge: true})
	w.loadOn("a", "two")
	w.heldBy("one", "a")
}

func TestJobFromASnapshotAsksForItsOwnImage(t *testing.T) {
	w := newWorld(t, "a")
	w.loadOn("a", "one")
	job := w.run(web)
	saved := w.log.Store.Snapshot()
	w.log.Must(&fsm.DeregisterJob{Namespace: "default", ID: "shop", Purge: true, Forever: true})
	w.loadOn("a", "two")
	w.heldBy("one")

	w.log.Must(&fsm.Undelete{Item: *saved.JobItem(job), Register: &fsm.RegisterJob{Job: job}, Images: slices.Collect(saved.Images())})
	w.runs(w.job(), "a", "one")
	says(t, Missing(w.log.Store.Snapshot(), w.job(), nil), "load the same archive again")
}

func TestBuildsForTwoProcessorsShareAName(t *testing.T) {
	w := newWorld(t, "a")
	w.join("b", "arm64")
	w.loadOn("a", "for amd64")
	w.loadOn("b", "for arm64")
	job := w.run(web)
	w.runs(job, "a", "for amd64")
	w.runs(job, "b", "for arm64")
}

func TestRemovalRespectsJobsAndNamespaces(t *testing.T) {
	w := newWorld(t, "a", "b")
	w.loadOn("a", "one")
	w.run(web)
	stranger := rpc.WithPrincipal(t.Context(), &acl.Principal{Rules: acl.Rules{{Resource: acl.Node, Capabilities: []acl.Capability{acl.Write}}}})
	_, err := w.remove(stranger, &msg.ImageRemoveRequest{Name: web})
	says(t, err, "is used by a job of another namespace")

	w.run("redis")
	out, err := w.remove(stranger, &msg.ImageRemoveRequest{Name: web})
	if err != nil || len(out.Removal.Kept) != 1 || out.Removal.Kept[0].Jobs != nil || out.Removal.Kept[0].HiddenJobs != 1 {
		t.Fatalf("removal = %+v, %v; want the image kept for one hidden job", out, err)
	}
	w.heldBy("one", "a", "b")

	w.setStatus("b", model.NodeStatusDown)
	if _, err := w.remove(stranger, &msg.ImageRemoveRequest{Name: web, Force: true}); err != nil {
		t.Fatal(err)
	}
	w.heldBy("one", "b")
	w.setStatus("b", model.NodeStatusReady)
	w.heldBy("one")
}

func TestNodeFetchesOnlyWhatItsTaskNames(t *testing.T) {
	for image, want := range map[string]bool{web: true, "localhost/web:${attr.x}": true, "localhost/other:1": false} {
		w := newWorld(t, "a")
		w.loadOn("a", "one")
		job := w.run(image)
		a := successor(copies.User{Job: job, Group: job.TaskGroups[0]}, "b")
		w.join("b", "amd64")
		w.join("c", "amd64")
		txn := w.log.Store.Begin(w.log.Store.Snapshot().Index() + 1)
		txn.Put(a)
		txn.Publish()
		srv := rpc.NewServer(rpc.Config{Logger: w.cfg.Logger})
		w.Register(srv)
		for id, want := range map[string]bool{"b": want, "c": false} {
			st, err := msg.ImageFetch.Open(t.Context(), srv.Caller())
			if err == nil {
				err = st.Send(&msg.ImageFetchRequest{NodeProof: msg.NodeProof{NodeID: id, SecretID: "secret"}, AllocID: a.ID, Task: "t", Name: digestOf("one")})
			}
			for err == nil {
				_, err = st.Recv()
			}
			if got := len(w.nodes[id].held) > 0; got != want {
				t.Errorf("with a task of %s on b, node %s got the image: %t (%v), want %t", image, id, got, err, want)
			}
		}
	}
}

func TestStandbyKeepsTheImagesOfItsJob(t *testing.T) {
	w := newWorld(t, "a", "b")
	w.cfg.Pull = func(_ context.Context, _ string, _ *model.Allocation, t *model.Task, _ string) (string, error) {
		if t.Config["image"] == "typo" {
			return "", errors.New("no such image")
		}
		return digestOf(t.Config["image"].(string)), nil
	}
	v := model.HostVolume{ID: "v", Name: "data", Namespace: "default", NodeID: "a", PluginID: model.VolumePlugin, State: model.VolumeReady}
	w.log.Must(&fsm.PutVolume{Volume: v})
	w.log.Must(&fsm.RecordStandby{Volume: fsm.EpochOf(&v), Standby: &model.VolumeStandby{NodeID: "b"}})
	s := &standbys{Store: w.Store, nodes: map[string]*standbyNode{}}
	keeps := func(want ...string) {
		t.Helper()
		err := s.prepare(t.Context())
		if !slices.Equal(w.nodes["b"].standby, want) {
			t.Errorf("the standby's node keeps %v (%v), want %v", w.nodes["b"].standby, err, want)
		}
	}
	w.run("typo")
	keeps()
	says(t, w.Explain(w.log.Store.Snapshot(), w.job()), "the node of its standby lacks the image")
	for _, image := range []string{"redis:7", "redis:8"} {
		w.run(image)
		keeps(digestOf(image))
	}
	w.log.Must(&fsm.RecordStandby{Volume: fsm.EpochOf(&v)})
	keeps()
}

func TestScalingAndStoppingKeepTheImage(t *testing.T) {
	w := newWorld(t, "a")
	w.loadOn("a", "one")
	job := w.run(web)
	w.loadOn("a", "two")
	w.log.Must(&fsm.ScaleJob{Namespace: "default", ID: "shop", Group: job.TaskGroups[0].Name, Count: 3})
	w.runs(w.job(), "a", "one")
	w.log.Must(&fsm.DeregisterJob{Namespace: "default", ID: "shop"})
	w.runs(w.job(), "a", "one")
}

func TestCronRunsTheImageOfTheLiveRelease(t *testing.T) {
	w := newWorld(t, "a")
	w.loadOn("a", "released")
	job := w.run(web)
	part := apps.Part{Job: job.ID, Version: job.Version, Images: map[string]string{web: digestOf("released")}}
	w.log.Must(&fsm.PutRelease{Release: apps.Release{Namespace: "default", App: job.ID, Number: 1, Status: apps.Live, Parts: []apps.Part{part}}})
	w.loadOn("a", "only pushed")
	g := job.TaskGroups[0]
	run := apps.Derive(job, g.Name, g.Tasks[0].Name, "shop-cron-1/periodic-1", []string{"true"})
	run.ParentID, run.JobModifyIndex = "shop-cron-1", w.log.Store.Snapshot().Index()+1
	w.runs(run, "a", "released")
}
