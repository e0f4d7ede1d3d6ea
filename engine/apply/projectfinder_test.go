package apply

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/api/convert/compose"
	"github.com/steppe-project/steppe/model"
)

// jobOfSet is a job of a set, written as SERVICE=IMAGE or SERVICE=IMAGE=VOLUME.
func jobOfSet(set, text string) *model.Job {
	parts := strings.Split(text, "=")
	g := &model.TaskGroup{Name: parts[0], Tasks: []*model.Task{{Name: parts[0], Config: map[string]any{"image": parts[1]}}}}
	if len(parts) > 2 {
		g.Volumes = map[string]*model.VolumeRequest{"data": {Source: parts[2], Create: true}}
	}
	return &model.Job{ID: parts[0], Meta: map[string]string{setMeta: set}, TaskGroups: []*model.TaskGroup{g}}
}

func TestWhichProject(t *testing.T) {
	present := filepath.Join(t.TempDir(), "docker")
	if err := os.Mkdir(present, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(present, "compose.yaml"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	// The files are in /wiki/docker, and have db=postgres:17 and app=wiki. The jobs are of the set docker.
	for _, c := range []struct{ why, name, flag, jobs, recordedIn, want string }{
		{why: "the first project", want: "docker in docker []"},
		{why: "the first with a name", name: "wiki", want: "wiki in wiki []"},
		{why: "applied from here", jobs: "db=mysql", recordedIn: "/wiki/docker", want: "docker in docker [db]"},
		{why: "an equal one beside it", jobs: "db=postgres app=wiki", recordedIn: present, want: "wiki-docker in wiki-docker []"},
		{why: "its name claims it", name: "docker", jobs: "db=mysql", recordedIn: present, want: "docker in docker [db]"},
		{why: "moved", jobs: "db=postgres:16 app=wiki", recordedIn: "/gone/docker", want: "docker in docker [db app]"},
		{why: "another from elsewhere", jobs: "web=nginx", recordedIn: "/gone/docker", want: "wiki-docker in wiki-docker []"},
		{why: "perhaps another", jobs: "db=postgres app=blog", recordedIn: "/gone/docker", want: "Say which"},
		{why: "the user says it is", flag: "docker", jobs: "db=postgres app=blog", recordedIn: "/gone/docker", want: "docker in docker [db app]"},
		{why: "the user says it is not", flag: "Wiki", jobs: "db=postgres app=blog", want: "wiki in Wiki []"},
		{why: "released", name: "wiki", jobs: "db=postgres app=wiki old=busybox", want: "wiki in docker [db app]"},
		{why: "released, with a job that has its volume", name: "wiki", jobs: "app=wiki old=busybox=wiki_data", want: "wiki in docker [app old]"},
		{why: "released, with a volume of any such directory", jobs: "db=postgres app=wiki old=busybox=docker_data", want: "docker in docker [db app]"},
		{why: "released, known by its volume", name: "wiki", jobs: "db=mysql=wiki_data", want: "wiki in docker [db]"},
		{why: "released, another's volume", name: "wiki", jobs: "db=postgres=blog_data", want: "wiki in wiki []"},
		{why: "released, in one set with another", name: "wiki", jobs: "app=wiki pg=postgres=blog_data", want: "wiki in docker [app]"},
		{why: "released, perhaps another", name: "wiki", jobs: "db=postgres blog=blog", want: "Say which"},
	} {
		projectFinder := &projectFinder{namespace: model.DefaultNamespace, set: c.flag, outline: compose.Outline{
			Name: "docker", Dir: "/wiki/docker", Services: map[string]compose.Container{"db": {Image: "postgres:17"}, "app": {Image: "wiki"}},
		}}
		if c.name != "" {
			projectFinder.outline.Name, projectFinder.outline.Named = c.name, true
		}
		record := &projectRecord{prefix: "docker", set: "docker", name: "docker", declared: "docker", dir: c.recordedIn, jobs: map[string]string{}}
		for text := range strings.FieldsSeq(c.jobs) {
			job := jobOfSet("docker", text)
			projectFinder.add(job)
			record.jobs[job.ID] = "docker_default"
		}
		if c.recordedIn != "" {
			projectFinder.records = []*projectRecord{record}
		}
		p, err := projectFinder.locate()
		got := fmt.Sprint(err)
		if err == nil {
			var own []string
			for _, job := range p.own {
				own = append(own, job.ID)
			}
			got = fmt.Sprint(p.name, " in ", p.set, " ", own)
		}
		if got != c.want && (err == nil || !strings.Contains(got, c.want)) {
			t.Errorf("%s: %s, want %s", c.why, got, c.want)
		}
	}
}

func TestMovedProject(t *testing.T) {
	c := &projectFinder{namespace: model.DefaultNamespace}
	for name, dir := range map[string]string{"docker": "/gone/a/docker", "b-docker": "/gone/b/docker"} {
		job := jobOfSet(name, "db=postgres="+name+"_data")
		job.ID = name + "-db"
		c.add(job)
		c.records = append(c.records, &projectRecord{prefix: name, set: name, name: name, declared: "docker", dir: dir, jobs: map[string]string{job.ID: "x"}})
	}
	from := func(dir string) string {
		c.outline = compose.Outline{Name: "docker", Dir: dir, Services: map[string]compose.Container{"db": {Image: "postgres"}}}
		p, err := c.locate()
		if err != nil {
			return err.Error()
		}
		return p.name
	}
	if a, b := from("/new/a/docker"), from("/new/b/docker"); a != "docker" || b != "b-docker" {
		t.Errorf("projects that moved together are %s and %s", a, b)
	}
	if got := from("/new/b2/docker"); !strings.Contains(got, "the sets b-docker, docker run") {
		t.Errorf("of two that are gone, it is %s", got)
	}
	present := c.record(func(r *projectRecord) bool { return r.name == "docker" })
	present.dir = t.TempDir()
	if err := os.WriteFile(filepath.Join(present.dir, "compose.yaml"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if got := from("/new/b2/docker"); got != "b-docker" {
		t.Errorf("the only one that is gone is %s", got)
	}
}

// A token that may not write variables leaves no record. The jobs then tell the name of the volumes.
func TestProjectWithoutRecord(t *testing.T) {
	job := jobOfSet("other", "db=postgres=other_data")
	job.Meta[model.MetaSearch] = "other_default"
	c := &projectFinder{namespace: model.DefaultNamespace, set: "other", outline: compose.Outline{Name: "docker", Dir: "/wiki/docker"}}
	c.add(job)
	if p, err := c.locate(); err != nil || p.name != "other" || len(p.own) != 1 {
		t.Errorf("%+v, %v", p, err)
	}
}
