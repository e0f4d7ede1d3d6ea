package state

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

func TestLinksFindWhatAScanFinds(t *testing.T) {
	names := []string{"a", "b", "c"}
	name, namespace := rapid.SampledFrom(names), rapid.SampledFrom([]string{"one", "two"})
	rapid.Check(t, func(t *rapid.T) {
		store := New()
		for index := range rapid.Uint64Range(1, 12).Draw(t, "writes") {
			x := store.Begin(index + 2)
			job := &model.Job{
				Namespace: namespace.Draw(t, "namespace"), ID: name.Draw(t, "id"), Meta: map[string]string{apps.MetaApp: name.Draw(t, "app")},
				Settings: []*model.Setting{{Group: names[0], Database: name.Draw(t, "database")}},
			}
			for i := range rapid.IntRange(1, 2).Draw(t, "groups") {
				volume := &model.VolumeRequest{Source: name.Draw(t, "volume")}
				job.TaskGroups = append(job.TaskGroups, &model.TaskGroup{
					Name: names[i], Tasks: []*model.Task{{Name: "main"}}, Volumes: map[string]*model.VolumeRequest{"v": volume},
				})
			}
			if rapid.Bool().Draw(t, "deletes") {
				x.Delete(job)
			} else {
				x.Put(job)
			}
			x.Publish()
		}
		snap, in, wanted := store.Snapshot(), namespace.Draw(t, "in"), name.Draw(t, "wanted")
		all := slices.Collect(snap.JobsIn(in))
		mounts := func(g *model.TaskGroup) bool { return g.Volumes["v"].Source == wanted }
		for what, pair := range map[string][2]any{
			"app":      {snap.Target(in, wanted), apps.Of(slices.Values(all), wanted)},
			"database": {snap.UsersOf(in, wanted), apps.UsersOf(slices.Values(all), wanted)},
			"name":     {fmt.Sprint(snap.FindTarget(in, wanted)), fmt.Sprint(apps.Find(slices.Values(all), wanted))},
			"volume": {
				slices.Collect(snap.JobsMounting(in, wanted+"[1]")),
				seq.Select(all, func(j *model.Job) bool { return slices.ContainsFunc(j.TaskGroups, mounts) }),
			},
		} {
			if got, want := fmt.Sprint(pair[0]), fmt.Sprint(pair[1]); got != want {
				t.Fatalf("by %s: got %s, want %s", what, got, want)
			}
		}
	})
}
