package mover

import (
	"testing"
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/copies"
)

func TestOnlyASafePromotionIsAutomatic(t *testing.T) {
	set := &copies.Set{Volumes: []*model.HostVolume{{Policy: &model.VolumePolicy{Standby: true, StandbyInterval: 10 * time.Second}}}}
	for name, c := range map[string]struct {
		promotion copies.Promotion
		want      bool
	}{
		"fenced and fresh":     {copies.Promotion{Fenced: true, Until: int64(staleAfter)}, true},
		"stale":                {copies.Promotion{Fenced: true, Until: int64(staleAfter) + 1}, false},
		"without a fence":      {copies.Promotion{}, false},
		"the fence still runs": {copies.Promotion{Fenced: true, Wait: "5s left"}, false},
		"the node answers":     {copies.Promotion{Fenced: true, Lossless: true}, false},
		"the job has no room":  {copies.Promotion{Fenced: true, Warning: "no memory"}, false},
	} {
		if got := promotesItself(set, &c.promotion); got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

func TestReplicasAreVolumesOfOneBlock(t *testing.T) {
	own := &model.HostVolume{Name: "data[1]"}
	for name, want := range map[string]bool{"data[0]": true, "data[1]": false, "data": false, "dat[0]": false, "database[0]": false} {
		if got := isReplica(&model.HostVolume{Name: name}, own); got != want {
			t.Errorf("%s: %v, want %v", name, got, want)
		}
	}
}

func TestNoMoveUnderAPoststopTaskThatWrites(t *testing.T) {
	for name, c := range map[string]struct {
		hook, desired string
		readOnly      bool
		refused       bool
	}{
		"writes":     {hook: model.HookPoststop, desired: model.DesiredRun, refused: true},
		"only reads": {hook: model.HookPoststop, desired: model.DesiredRun, readOnly: true},
		"is stopped": {hook: model.HookPoststop, desired: model.DesiredStop},
		"prestart":   {hook: model.HookPrestart, desired: model.DesiredRun},
	} {
		task := &model.Task{
			Name: "flush", Lifecycle: &model.TaskLifecycle{Hook: c.hook}, VolumeMounts: []*model.VolumeMount{{Volume: "v", ReadOnly: c.readOnly}},
		}
		g := &model.TaskGroup{Name: "g", Tasks: []*model.Task{task}, Volumes: map[string]*model.VolumeRequest{"v": {Source: "data"}}}
		a := &model.Allocation{TaskGroup: "g", DesiredStatus: c.desired, Job: &model.Job{TaskGroups: []*model.TaskGroup{g}}}
		if why := lateWriter([]*model.Allocation{a}); (why != "") != c.refused {
			t.Errorf("%s: %q", name, why)
		}
	}
}
