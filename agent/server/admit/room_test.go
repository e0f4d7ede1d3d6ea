package admit

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/tenancy"
)

func TestFullNamespaceLeavesRoomForOthers(t *testing.T) {
	s := bounded(tenancy.Namespace{})
	s.Store.Limits.Bytes = 3 << 20
	run := func(namespace, id, refusal string) {
		t.Helper()
		job := jobWith("exec", "args", []any{strings.Repeat("x", 1<<20)})
		job.Namespace = namespace
		job.ID = id
		s.Must(&fsm.UpsertNamespace{Namespace: &tenancy.Namespace{Name: namespace}})
		_, err := msg.JobRegister.Call(t.Context(), s.call, &msg.JobRegisterRequest{Job: job})
		if (err == nil) != (refusal == "") || !strings.Contains(fmt.Sprint(err), refusal) {
			t.Errorf("job %s/%s: got %v, want %q", namespace, id, err, refusal)
		}
	}
	run("a", "first", "")
	run("a", "second", "the limit for one namespace is 1 MB")
	run("a", "first", "") // unchanged
	run("b", "first", "")
	run("c", "first", "")
	run("d", "first", "the cluster has reached its limit of 3 MB")
	s.Must(&fsm.DeregisterJob{Namespace: "a", ID: "first", Purge: true})
	run("d", "first", "")

	var saved bytes.Buffer
	restored := state.New()
	if _, err := s.Store.Snapshot().WriteTo(&saved); err != nil {
		t.Fatal(err)
	}
	if err := restored.Restore(&saved); err != nil {
		t.Fatal(err)
	}
	if got, want := restored.Snapshot().StoredBytes(), s.Store.Snapshot().StoredBytes(); got != want {
		t.Errorf("bytes after a restore = %d, want %d", got, want)
	}
}

func TestOlderClientsRemoveNoLimit(t *testing.T) {
	s := bounded(tenancy.Namespace{})
	put := func(limit tenancy.Resources, knows bool) error {
		quota := &tenancy.Quota{Name: "team", Limits: []*tenancy.Limit{{RegionLimit: &limit}}}
		_, err := msg.QuotaUpsert.Call(t.Context(), s.call, &msg.QuotaUpsertRequest{Quota: quota, DropLimits: knows})
		return err
	}
	if err := put(tenancy.Resources{CPU: 100, Variables: 5}, false); err != nil {
		t.Fatal(err)
	}
	if err := put(tenancy.Resources{CPU: 200}, false); !strings.Contains(fmt.Sprint(err), "drop_limits") {
		t.Errorf("an older client gets %v, want a refusal", err)
	}
	if err := put(tenancy.Resources{CPU: 200}, true); err != nil || s.Store.Snapshot().Quota("team").LimitsStored() {
		t.Errorf("a client that knows the limit has not removed it: %v", err)
	}
}

func TestVolumesTakeTurnsUnderAQuota(t *testing.T) {
	s := bounded(tenancy.Namespace{})
	s.Must(&fsm.UpsertQuota{Quota: &tenancy.Quota{Name: "team", Limits: []*tenancy.Limit{{RegionLimit: &tenancy.Resources{Volumes: 1}}}}})
	s.Must(&fsm.UpsertNamespace{Namespace: &tenancy.Namespace{Name: "default", Quota: "team"}})
	w := proposal.Writer{Store: s.Store}
	volume := func(id string) fsm.Body {
		return &fsm.PutCSIVolume{Volume: model.CSIVolume{Namespace: "default", ID: id, Name: id, PluginID: "disks"}}
	}
	release, err := w.HoldRoom(t.Context(), volume("a"))
	if err != nil {
		t.Fatal(err)
	}
	second := make(chan error)
	go func() {
		_, err := w.HoldRoom(t.Context(), volume("b"))
		second <- err
	}()
	if _, err := msg.JobRegister.Call(t.Context(), s.call, &msg.JobRegisterRequest{Job: web()}); err != nil {
		t.Errorf("a job that is submitted meanwhile: %v", err)
	}
	s.Must(volume("a"))
	release()
	if err := <-second; !strings.Contains(fmt.Sprint(err), "volumes = 1") {
		t.Errorf("the second volume gets %v, want a refusal", err)
	}
}
