package restores

import (
	"regexp"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

func service(id, image string) *model.Job {
	job := model.NewJob(model.JobTypeService)
	job.Namespace, job.ID = model.DefaultNamespace, id
	g := model.NewTaskGroup(job)
	t := model.NewTask(g)
	g.Name, t.Name, t.Driver, t.Config = id, id, "docker", map[string]any{"image": image}
	g.Tasks, job.TaskGroups = []*model.Task{t}, []*model.TaskGroup{g}
	return job
}

func TestMissed(t *testing.T) {
	database := service("shop-db", "postgres:17")
	database.Meta = map[string]string{apps.MetaDatabase: "postgres"}
	database.TaskGroups[0].Volumes = map[string]*model.VolumeRequest{"data": {Type: model.VolumeTypeHost, Source: "shop-db-data"}}
	shop := func(image string) *model.Job {
		job := service("shop", image)
		job.Settings = []*model.Setting{{Kind: apps.KindEnv, Group: "shop", Task: "shop", Name: "DATABASE_URL", Secret: true, Database: "shop-db"}}
		return job
	}
	command := apps.Derive(shop("shop:2"), "shop", "shop", "shop-release", []string{"migrate"})
	command.SubmitTime = 110
	release := func(number int, created, migrated int64) *apps.Record {
		return &apps.Record{Bytes: 1, Release: apps.Release{
			Namespace: model.DefaultNamespace, App: "shop", Number: number, Status: apps.Replaced,
			CreateTime: created, Migrated: migrated, EndTime: created + 50,
		}}
	}
	for name, c := range map[string]struct {
		at       int64
		image    string
		migrated int64
		want     string
	}{
		"the backup that the release made":  {at: 105, image: "shop:2", migrated: 120, want: "v2, v3 of shop. It lacks that.*job start shop-release"},
		"in the middle of the migration":    {at: 115, image: "shop:2", migrated: 120, want: "release v2, v3 of shop.*job start shop-release"},
		"a release by an earlier version":   {at: 105, image: "shop:2", want: "release v2, v3 of shop.*job start shop-release"},
		"after the migration":               {at: 125, image: "shop:2", migrated: 120, want: "release v3 of shop. No release command has run since."},
		"the command has code that is gone": {at: 105, image: "shop:1", migrated: 120, want: "release v2, v3 of shop.*release it again"},
		"after all releases":                {at: 300, image: "shop:2", migrated: 120},
		"nothing is lost":                   {image: "shop:2", migrated: 120},
	} {
		t.Run(name, func(t *testing.T) {
			store := state.New()
			x := store.Begin(10)
			jobs := []any{database, shop(c.image), command, service("blog", "blog:1")}
			for _, row := range append(jobs, release(1, 10, 0), release(2, 100, c.migrated), release(3, 200, 0)) {
				x.Put(row)
			}
			x.Publish()
			got := strings.Join(Missed(store.Snapshot(), Volume{Namespace: model.DefaultNamespace, Name: "shop-db-data", At: c.at}), "\n")
			if (got == "") != (c.want == "") || !regexp.MustCompile(c.want).MatchString(got) {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}
