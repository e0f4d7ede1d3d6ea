package alloc

import (
	"testing"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
)

func TestJobInheritsNoImageFromAnEarlierOneOfItsName(t *testing.T) {
	instance := func(id string, written uint64) *msg.AssignedAlloc {
		return &msg.AssignedAlloc{
			Alloc: &model.Allocation{ID: id, JobID: "web", TaskGroup: "web"}, Job: &model.Job{ID: "web", JobModifyIndex: written},
		}
	}
	s := NewSet(Deps{})
	s.runners["old"] = &Runner{assigned: instance("old", 10), digests: map[string]string{"main": "sha256:old"}}
	for written, want := range map[uint64]string{10: "sha256:old", 20: ""} {
		if got := s.digestOf(buildOf(instance("new", written)), "main"); got != want {
			t.Errorf("version 0 of index %d gets the image %q, want %q", written, got, want)
		}
	}
}
