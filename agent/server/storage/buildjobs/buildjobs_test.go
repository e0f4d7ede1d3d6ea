package buildjobs

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/server/memlog"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/builds"
	"github.com/steppe-project/steppe/model/images"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/tenancy"
)

// withBuild returns a cluster in which the namespace team runs a build.
func withBuild() (*memlog.Log, builds.Build) {
	log := memlog.New()
	log.Must(&fsm.UpsertNamespace{Namespace: &tenancy.Namespace{Name: "team"}})
	b := builds.Build{Namespace: "team", ID: "b", Name: "web", Status: builds.Running, JobIndex: 7, MemoryMB: 256}
	log.Must(&fsm.PutBuild{Build: b})
	return log, b
}

func imageOf(namespace, hex string) *fsm.PutImage {
	digest := "sha256:" + strings.Repeat(hex, 64)
	return &fsm.PutImage{Digest: digest, Names: []string{images.Canonical("web")},
		Blobs: []images.Blob{{Digest: digest}}, NodeID: "n", Namespace: namespace, BuildID: "b"}
}

func TestNameBelongsToItsNamespace(t *testing.T) {
	log, b := withBuild()
	loaded, built := imageOf("", "a"), imageOf("team", "b")
	want := func(namespace, name, digest string) {
		t.Helper()
		if got := imageNamed(log.Store.Snapshot(), &builds.Build{Namespace: namespace}, name).Digest; got != digest {
			t.Errorf("%s in %s is %q, want %q", name, namespace, got, digest)
		}
	}
	log.Must(loaded)
	log.Must(built)
	want("team", "web", built.Digest)
	want("default", "web", loaded.Digest)
	want("default", built.Digest, "")

	b.Status = builds.Cancelled
	log.Must(&fsm.PutBuild{Build: b})
	if err := (&Handlers{Store: log.Store, Host: log}).propose(t.Context(), imageOf("team", "c")); model.CodeOf(err) != model.CodeConflict {
		t.Errorf("the image of a cancelled build: %v, want a conflict", err)
	}
	log.Must(&fsm.DeleteNamespace{Name: "team"})
	want("team", "web", loaded.Digest)
}

func TestRecordsAreBounded(t *testing.T) {
	log, b := withBuild()
	for i := range builds.MaxKept + 1 {
		log.Must(&fsm.PutBuild{Build: builds.Build{Namespace: "team", ID: fmt.Sprint(i), Status: builds.Failed}})
	}
	kept := map[string]bool{}
	for b := range log.Store.Snapshot().Builds(state.Range{}) {
		kept[b.ID] = true
	}
	if kept["0"] || !kept["1"] || !kept[b.ID] {
		t.Errorf("kept %v, want all but the oldest that has ended", kept)
	}
}

func TestOnlyTheServersJobBuilds(t *testing.T) {
	log, b := withBuild()
	for index, want := range map[uint64]bool{b.JobIndex: true, b.JobIndex + 1: false} {
		a := &model.Allocation{Namespace: b.Namespace, JobID: b.JobID(), Job: &model.Job{JobModifyIndex: index}}
		if got := buildOf(log.Store.Snapshot(), a) != nil; got != want {
			t.Errorf("the job of index %d builds: %v, want %v", index, got, want)
		}
	}
}

func TestBuildEndsWithItsAllocationOrItsTime(t *testing.T) {
	log, b := withBuild()
	restricted := &tenancy.Namespace{Meta: map[string]string{tenancy.PodSecurityEnforce: "restricted"}}
	job := jobOf(restricted, &b, &model.Node{ID: "n"})
	if list := restricted.Violations(job); len(list) > 0 {
		t.Errorf("the job breaks rules: %v", list)
	}
	job.NodePool = model.DefaultNodePool
	job.Canonicalize()
	log.Must(&fsm.RegisterJob{Job: job})
	snap := log.Store.Snapshot()
	b.JobIndex = snap.Job(b.Namespace, b.JobID()).JobModifyIndex
	for _, c := range []struct {
		client, want string
		age          time.Duration
	}{
		{model.ClientRunning, builds.Running, 0}, {model.ClientLost, builds.Failed, 0}, {model.ClientComplete, builds.Failed, 0},
		{model.ClientRunning, builds.Failed, maxDuration + 1},
	} {
		if got, why := statusOf(snap, &b, &model.Allocation{ClientStatus: c.client}, time.Unix(0, int64(c.age))); got != c.want {
			t.Errorf("%s after %v: %s (%s), want %s", c.client, c.age, got, why, c.want)
		}
	}
}

func TestImagesAreBoundedInBytes(t *testing.T) {
	log, _ := withBuild()
	log.Must(&fsm.RegisterNode{Node: &model.Node{ID: "n", NodePool: model.DefaultNodePool, Attributes: map[string]string{"unique.storage.bytestotal": "100"}}})
	for i, full := range []bool{false, false, true} {
		img := imageOf("team", fmt.Sprint(i))
		img.Blobs = []images.Blob{{Digest: img.Digest, Size: 10}, {Digest: imageOf("", "f").Digest, Size: 30}}
		log.Must(img)
		if err := checkBytes(log.Store.Snapshot(), &tenancy.Namespace{Name: "team"}, "global"); (err != nil) != full {
			t.Errorf("with %d images: got %v, want a refusal: %t", i+1, err, full)
		}
	}
}

func TestServersAndTheFloatingAddressCountAsMachines(t *testing.T) {
	log, _ := withBuild()
	log.Must(&fsm.IngressSettings{Settings: routing.Settings{FloatingAddress: new("192.0.2.9")}})
	if got := log.Store.Snapshot().MachineAddresses([]string{"192.0.2.1"}); !slices.Equal(got, []string{"192.0.2.1", "192.0.2.9"}) {
		t.Errorf("a build is kept only from %v", got)
	}
}
