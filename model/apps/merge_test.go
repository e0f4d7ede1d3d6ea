package apps

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/jobdiff"
)

// values are those of a file or of a job: the variables A and B, the hosts a.test and b.test, memory, count and image.
type values map[string]string

func fileOf(v values) *model.Job {
	job := model.NewJob("")
	g := model.NewTaskGroup(job)
	t := model.NewTask(g)
	job.ID, g.Name, t.Name, t.Driver = "shop", "shop", "shop", "docker"
	job.TaskGroups, g.Tasks = []*model.TaskGroup{g}, []*model.Task{t}
	t.Config = map[string]any{"image": v[KindImage]}
	_, _ = fmt.Sscan(v[KindMemory]+" "+v[KindCount], &t.Resources.MemoryMB, &g.Count)
	t.Services = []*model.Service{{Name: "shop", PortLabel: "80"}}
	for _, name := range []string{"A", "B"} {
		putIf(&t.Env, name, v[name], v[name] != "")
	}
	for _, host := range []string{"a.test", "b.test"} {
		if v[host] != "" {
			t.Services[0].Routes = append(t.Services[0].Routes, &model.Route{Hosts: []string{host}})
		}
	}
	job.Canonicalize()
	return job
}

func valuesOf(job *model.Job) values {
	u := Units(job)[0]
	v := values{KindImage: u.Image(), KindMemory: fmt.Sprint(u.Task.Resources.MemoryMB), KindCount: fmt.Sprint(u.Group.Count)}
	for _, variable := range u.Variables() {
		v[variable.Name] = variable.Value
		if variable.Secret && job.TemplatesContain(variable.Name+"={{") {
			v[variable.Name] += "secret"
		}
	}
	for _, host := range u.Hosts() {
		v[host] = "on"
	}
	return v
}

// oracle states the rules on plain maps, beside the job that the code under test keeps.
type oracle struct {
	file, set values
	job       *model.Job
}

func (o *oracle) want() values {
	want := maps.Clone(o.file)
	maps.Copy(want, o.set)
	maps.DeleteFunc(want, func(_, value string) bool { return value == "" })
	return want
}

func drawValue(t *rapid.T) (key, value string) {
	key = rapid.SampledFrom([]string{"A", "B", "a.test", "b.test", KindMemory, KindCount, KindImage}).Draw(t, "key")
	options := []string{"10", "20", "30"}
	if len(key) == 1 {
		options = []string{"", "x", "y"}
	} else if strings.HasSuffix(key, ".test") {
		options = []string{"", "on"}
	}
	return key, rapid.SampledFrom(options).Draw(t, "value")
}

func (o *oracle) command(t *rapid.T) {
	key, value := drawValue(t)
	u, had, wasSet := Units(o.job)[0], o.want()[key] != "", o.set[key] != ""
	isHost := strings.HasSuffix(key, ".test")
	var err error
	switch {
	case value == "" && !had, isHost && value != "" && had:
		return
	case isHost && value == "":
		err = u.RemoveDomain(key)
	case isHost:
		err = u.AddDomain(key, 0)
	case len(key) > 1:
		u.Set(key, value)
	case value == "":
		u.UnsetEnv(key)
	case rapid.Bool().Draw(t, "secret"):
		value = "secret"
		u.SetSecret(key, "")
	default:
		u.SetEnv(key, value)
	}
	if err != nil {
		t.Fatal(err)
	}
	u.WriteTemplate()
	if has := u.HasVariable(key); len(key) == 1 && has != (valuesOf(o.job)[key] != "") {
		t.Fatalf("it has %s: %t, unlike its list", key, has)
	}
	o.set[key] = value
	if value == "" && wasSet || isHost && value == o.file[key] {
		delete(o.set, key)
	}
}

func (o *oracle) apply(t *rapid.T) {
	key, value := drawValue(t)
	if movedOut := len(key) == 1 && value == "" && o.set[key] != ""; value != o.file[key] && !movedOut {
		delete(o.set, key)
	}
	delete(o.set, KindImage)
	o.file[key] = value
	before, next, again := o.job.Copy(), fileOf(o.file), fileOf(o.file)
	Merge(next, o.job, &Keep{})
	Merge(again, next, &Keep{})
	if jobdiff.Of(next, again, false).Type != jobdiff.None || jobdiff.Of(before, o.job, false).Type != jobdiff.None {
		t.Fatal("a second apply changes the job, or the merge has changed its input")
	}
	o.job = next
}

// resend is a program that reads the job and registers it again. One for Nomad drops the settings.
func (o *oracle) resend(t *rapid.T) {
	next := o.job.Copy()
	if rapid.Bool().Draw(t, "nomad") {
		next.Settings = nil
	}
	if notes := Merge(next, o.job, nil); notes != nil {
		t.Fatal(notes)
	}
	o.job = next
}

func TestSettingsStayUntilTheFileChangesThem(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		o := &oracle{file: values{KindImage: "10", KindMemory: "10", KindCount: "10"}, set: values{}}
		o.job = fileOf(o.file)
		t.Repeat(map[string]func(*rapid.T){"command": o.command, "apply": o.apply, "resend": o.resend, "": func(t *rapid.T) {
			if got := valuesOf(o.job); !maps.Equal(got, o.want()) || len(o.job.Settings) != len(o.set) {
				t.Fatalf("got %v with %d settings, want %v with %v", got, len(o.job.Settings), o.want(), o.set)
			}
		}})
	})
}

func TestJobOfNomadsAPIIsTakenAsSent(t *testing.T) {
	now, sent := fileOf(nil), fileOf(nil)
	Units(now)[0].SetEnv("A", "x")
	Units(now)[0].SetSecret("B", "")
	notes := Merge(sent, now, nil)
	if jobdiff.Of(sent, fileOf(nil), false).Type != jobdiff.None || !strings.Contains(fmt.Sprint(notes), "variable A, secret B") {
		t.Errorf("got %v and %q, want the job as sent, and a note on both losses", valuesOf(sent), notes)
	}
}

func TestDomainFollowsTheRulesAndPortOfTheFile(t *testing.T) {
	now, next := fileOf(values{"a.test": "on"}), fileOf(values{"a.test": "on"})
	if err := Units(now)[0].AddDomain("new.test", 0); err != nil {
		t.Fatal(err)
	}
	service := Units(next)[0].Task.Services[0]
	service.PortLabel, service.Routes[0].Allow = "8080", []string{"10.0.0.0/8"}
	Merge(next, now, &Keep{})
	if routes := routesOf(service, "new.test"); len(routes) != 1 || !routes[0].Guarded() {
		t.Errorf("got %v, want one guarded route at the new port", routes)
	}
	if Units(next)[0].RemoveDomain("a.test") == nil {
		t.Error("a guarded route was removed, and adding its host again would open it")
	}
}

func TestRolledBack(t *testing.T) {
	earlier := fileOf(values{KindImage: "old", KindMemory: "10", KindCount: "1", "A": "x", "a.test": "on"})
	now := fileOf(values{KindImage: "new", KindMemory: "20", KindCount: "3", "A": "y", "b.test": "on"})
	Units(earlier)[0].SetSecret("OLD_URL", "old-db")
	u := Units(now)[0]
	u.SetSecret("URL", "db")
	u.SetSecret("B", "")
	if err := u.AddDomain("c.test", 0); err != nil {
		t.Fatal(err)
	}
	job := RolledBack(earlier, now)
	want := values{KindImage: "old", KindMemory: "10", KindCount: "3", "A": "x", "URL": "secret", "b.test": "on", "c.test": "on"}
	if got := valuesOf(job); !maps.Equal(got, want) || !slices.Equal(DatabasesOf(job), []string{"db"}) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestRollbackOpensNoRoute(t *testing.T) {
	earlier, now := fileOf(values{"a.test": "on"}), fileOf(values{"a.test": "on"})
	u := Units(now)[0]
	u.Task.Services[0].Routes[0].Allow = []string{"10.0.0.0/8"}
	if err := u.AddDomain("new.test", 0); err != nil {
		t.Fatal(err)
	}
	service := Units(RolledBack(earlier, now))[0].Task.Services[0]
	for _, host := range []string{"a.test", "new.test"} {
		if routes := routesOf(service, host); len(routes) != 1 || !routes[0].Guarded() {
			t.Errorf("%s has the routes %v, want a guarded one", host, routes)
		}
	}
}

func TestRolledBackDatabaseAdmitsItsPresentApps(t *testing.T) {
	admitting := func(app string) *model.Job {
		job := fileOf(nil)
		job.Meta = map[string]string{MetaDatabase: "postgres"}
		job.TaskGroups[0].NetworkPolicy = &model.NetworkPolicy{Inbound: &model.NetworkRules{Allow: []*model.NetworkRule{{Job: app}}}}
		return job
	}
	if got := RolledBack(admitting("detached"), admitting("attached")).TaskGroups[0].NetworkPolicy.Inbound.Allow[0].Job; got != "attached" {
		t.Errorf("it admits %s", got)
	}
}

func TestDomainsDoNotMultiplyRoutesWithoutEnd(t *testing.T) {
	u := Units(fileOf(values{"a.test": "on"}))[0]
	service := u.Task.Services[0]
	service.Routes = slices.Repeat(service.Routes, model.MaxJobRoutes)
	for i := range 5 {
		if err := u.AddDomain(fmt.Sprint(i, ".test"), 0); err != nil {
			t.Fatal(err)
		}
	}
	if len(service.Routes) != 2*model.MaxJobRoutes {
		t.Errorf("got %d routes, want no more once there are too many", len(service.Routes))
	}
}

func TestProcessIsFoundWithoutItsAppsName(t *testing.T) {
	worker := fileOf(nil)
	worker.ID, worker.Meta = "shop-worker", map[string]string{MetaApp: "shop"}
	found, err := Find(slices.Values([]*model.Job{fileOf(nil), worker}), "shop/worker")
	if err != nil || found.Named[0].Job != worker {
		t.Errorf("got %+v, %v, want the worker", found, err)
	}
}
