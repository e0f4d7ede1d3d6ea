package written

import (
	"slices"
	"testing"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/trash"
)

func TestOnlyTheLayersOfErasedJobsAreOrphans(t *testing.T) {
	h := &Handlers{Store: state.New()}
	x := h.Store.Begin(10)
	x.Put(&model.Node{ID: "n", SecretID: "secret"})
	x.Put(&model.Job{Namespace: "team", ID: "shop", CreateIndex: 8})
	x.Put(&trash.Item{
		Entry: trash.Entry{Ref: trash.Ref{Namespace: "team", Kind: trash.Job, Name: "blog", Index: 9}},
		Jobs:  []trash.JobVersion{{Job: &model.Job{CreateIndex: 3, JobModifyIndex: 3}}},
	})
	// Both were created at 4, and have come out of the trash. Only a release remembers the creation of the second.
	for id, version := range map[string]uint64{"young": 0, "old": 7} {
		x.Put(&model.Job{Namespace: "team", ID: id, CreateIndex: 9, Version: 8})
		x.PutVersion(&model.Job{Namespace: "team", ID: id, CreateIndex: 9, Version: version, JobModifyIndex: min(4+version, 6)})
	}
	x.Put(&apps.Record{Release: apps.Release{Namespace: "team", App: "old"}, Jobs: []trash.JobVersion{{Job: &model.Job{ID: "old", CreateIndex: 4}}}})
	x.Publish()
	request := &msg.KeptLayers{NodeProof: msg.NodeProof{NodeID: "n", SecretID: "secret"}, Layers: []msg.KeptLayer{
		{ID: "runs", Namespace: "team", JobID: "shop", JobIndex: 8},
		{ID: "in the trash", Namespace: "team", JobID: "blog", JobIndex: 3},
		{ID: "not seen yet", Namespace: "team", JobID: "wiki", JobIndex: 11},
		{ID: "erased", Namespace: "team", JobID: "wiki", JobIndex: 4},
		{ID: "erased namesake", Namespace: "team", JobID: "shop", JobIndex: 2},
		{ID: "erased elsewhere", Namespace: "other", JobID: "blog", JobIndex: 5},
		{ID: "namesake of one in the trash", Namespace: "team", JobID: "blog", JobIndex: 2},
		{ID: "young again", Namespace: "team", JobID: "young", JobIndex: 4},
		{ID: "before young", Namespace: "team", JobID: "young", JobIndex: 2},
		{ID: "old again", Namespace: "team", JobID: "old", JobIndex: 4},
		{ID: "before old", Namespace: "team", JobID: "old", JobIndex: 2},
	}}
	expect := func(want ...string) {
		t.Helper()
		answer, err := h.orphans(t.Context(), request)
		if err != nil {
			t.Fatal(err)
		}
		if got := seq.Map(answer.Layers, func(l msg.KeptLayer) string { return l.ID }); !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	expect("erased", "erased namesake", "erased elsewhere", "namesake of one in the trash", "before young", "before old")

	x = h.Store.Begin(11)
	x.Put(&model.SchedulerConfiguration{RestoreHold: true})
	x.Publish()
	expect()

	request.SecretID = "guess"
	if _, err := h.orphans(t.Context(), request); model.CodeOf(err) != model.CodeDenied {
		t.Errorf("without the node's secret: %v", err)
	}
}
