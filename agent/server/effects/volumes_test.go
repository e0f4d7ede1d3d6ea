package effects

import (
	"fmt"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
)

func container(id, image, volumes string) *model.Job {
	task := &model.Task{Name: id, Driver: "docker", Config: map[string]any{"image": image, "volumes": strings.Fields(volumes)}}
	return &model.Job{
		Namespace: model.DefaultNamespace, ID: id, Type: model.JobTypeService, TaskGroups: []*model.TaskGroup{{Name: id, Tasks: []*model.Task{task}}},
	}
}

func stateWith(jobs ...*model.Job) (snap *state.Snapshot, ids []model.NamespacedID) {
	store := state.New()
	x := store.Begin(1)
	for _, name := range []string{"data", "fonts", "prepared"} {
		x.Put(&model.HostVolume{ID: name, Namespace: model.DefaultNamespace, Name: name, NodeName: "m1"})
	}
	for _, job := range jobs {
		x.Put(job)
		ids = append(ids, model.NamespacedID{Namespace: job.Namespace, ID: job.ID})
	}
	x.Publish()
	return store.Snapshot(), ids
}

func TestNoTaskGoesOnWithoutItsData(t *testing.T) {
	const dropped, emptied = "no longer mount the volume data at /srv/up", "export -node m1 data | steppe volume import -node m1 new"
	before, old := stateWith(container("web", "shop:1", "data:/srv/up fonts:/fonts:ro unused:/cache"))
	web := func(volumes string) []*model.Job { return []*model.Job{container("web", "shop:2", volumes)} }
	otherTask := func(volumes string) []*model.Job {
		job := container("other", "nginx:1", volumes)
		job.ID = "web"
		return []*model.Job{job}
	}
	for name, c := range map[string]struct {
		next []*model.Job
		want string
	}{
		"another task in its job":     {otherTask(""), dropped},
		"another task that has it":    {next: otherTask("data:/srv/up")},
		"dropped":                     {web(""), dropped},
		"another beside it":           {web("prepared:/srv/uploads"), dropped},
		"another below it":            {web("prepared:/srv/up/a"), dropped},
		"an empty one above it":       {web("new:/srv"), dropped},
		"an empty one in its place":   {web("new:/srv/up/"), emptied},
		"a prepared one in its place": {next: web("prepared:/srv/up/")},
		"a prepared one above it":     {next: web("prepared:/srv")},
		"at another path":             {next: web("data:/up")},
		"a path of the node":          {next: web("/mnt:/srv/up")},
		"deleted":                     {},
		"renamed":                     {[]*model.Job{container("site", "shop:2", "new:/srv/up")}, emptied},
		"renamed with its volume":     {next: []*model.Job{container("site", "shop:2", "data:/srv/up")}},
		"renamed beside a new one":    {next: []*model.Job{container("a", "shop:2", "new:/srv/up"), container("b", "shop:2", "data:/srv/up")}},
		"gone, and another has come":  {next: []*model.Job{container("wiki", "wiki:1", "new:/srv/up")}},
		"gone, and a worker has come": {next: []*model.Job{container("worker", "shop:2", "")}},
	} {
		after, registered := stateWith(c.next...)
		purged := old
		if after.Job(model.DefaultNamespace, "web") != nil {
			purged = nil
		}
		err := CheckVolumes(before, after, registered, purged)
		if (err != nil) != (c.want != "") || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}
	}
}
