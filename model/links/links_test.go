package links_test

import (
	"fmt"
	"iter"
	"maps"
	"slices"
	"testing"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/links"
)

type cluster []*model.Job

func (c cluster) Job(namespace, id string) *model.Job {
	return seq.Find(slices.Values(c), func(j *model.Job) bool { return j.Namespace == namespace && j.ID == id })
}

func (c cluster) JobsWithService(namespace, name string) iter.Seq[*model.Job] {
	return seq.Filter(slices.Values(c), func(j *model.Job) bool { return j.Namespace == namespace && slices.Contains(j.ServiceNames(), name) })
}

func (c cluster) JobsLinkedTo(links.Target) iter.Seq[*model.Job] { return slices.Values(c) }

// service returns a job with one group and one service, both of its own name.
func service(id string, uses ...string) *model.Job {
	g := &model.TaskGroup{Name: id, Count: 1, Services: []*model.Service{{Name: id}}, Tasks: []*model.Task{{Name: id}}}
	g.Uses = seq.Map(uses, func(name string) *model.Use { return &model.Use{Name: name} })
	return &model.Job{Namespace: model.DefaultNamespace, ID: id, Type: model.JobTypeService, TaskGroups: []*model.TaskGroup{g}}
}

func TestEverySourceIsALink(t *testing.T) {
	job := service("web", "search", "shop-db")
	g := job.TaskGroups[0]
	g.DependsOn = []*model.Dependency{{Name: "seed", Job: "seed", Condition: model.ConditionCompleted}}
	job.Settings = []*model.Setting{{Group: "web", Name: "PGHOST", Database: "shop-db"}, {Group: "web", Name: "PGPORT", Database: "shop-db"}}
	g.Services[0].Routes = []*model.Route{{ForwardAuth: &model.RouteForwardAuth{URL: "http://login:9091/verify"}}}
	const template = `{{ range nomadService "Cache" }}{{ end }}{{- range service "v2.mail|any" }}{{ end }} service "no"`
	g.Tasks[0].Templates = []*model.Template{{EmbeddedTmpl: template}}
	allowed := []*model.NetworkRule{{Service: "queue", Ports: []string{"5672/tcp"}}, {Job: "*"}}
	g.NetworkPolicy = &model.NetworkPolicy{Outbound: &model.NetworkRules{Allow: allowed}}
	got := seq.Map(links.Of(job), func(l links.Link) string {
		return fmt.Sprintf("%s %s%s:%d orders=%t needs=%t", l.Source, l.Job, l.Service, l.Port, l.Orders(), l.Needs())
	})
	want := []string{
		"depends_on seed:0 orders=true needs=false",
		"database shop-db:0 orders=true needs=true",
		"uses search:0 orders=true needs=true",
		"forward_auth login:9091 orders=false needs=true",
		"template cache:0 orders=false needs=false",
		"template mail:0 orders=false needs=false",
		"network_policy queue:5672 orders=false needs=false",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}

func TestACircleWaitsOnlyForWhatIsOutsideIt(t *testing.T) {
	c := cluster{service("web", "a"), service("a", "b"), service("b", "a", "db"), service("db")}
	for id, want := range map[string][]string{"web": {"a"}, "a": nil, "b": {"db"}} {
		got := seq.Map(links.JobsBefore(c, c.Job(model.DefaultNamespace, id)), func(j *model.Job) string { return j.ID })
		if !slices.Equal(got, want) {
			t.Errorf("%s starts after %q, want %q", id, got, want)
		}
	}
}

func TestAnotherNamespaceMustOffer(t *testing.T) {
	user, provider := service("web", "search"), service("search")
	user.TaskGroups[0].Uses[0].Namespace, provider.Namespace = "platform", "platform"
	c := cluster{user, provider}
	for offeredTo, want := range map[string]int{"crew": 0, model.DefaultNamespace: 1} {
		provider.TaskGroups[0].Offers = []*model.Offer{{Name: "search", Namespaces: []string{offeredTo}}}
		if providers, users := links.Of(user)[0].Providers(c), links.To(c, provider); len(providers) != want || len(users) != want {
			t.Errorf("offered to %s: %d providers and %d users, want %d", offeredTo, len(providers), len(users), want)
		}
	}
}

func TestGroupsBefore(t *testing.T) {
	job := service("web", "api")
	job.TaskGroups = slices.Concat(job.TaskGroups, service("api").TaskGroups, service("db").TaskGroups, service("other").TaskGroups)
	job.Group("api").DependsOn = []*model.Dependency{{Name: "db", Condition: model.ConditionStarted}, {Name: "x", Job: "pg", Group: "other"}}
	if got := links.GroupsBefore(job, "web"); !maps.Equal(got, map[string]string{"api": model.ConditionHealthy, "db": model.ConditionStarted}) {
		t.Errorf("web starts after %v", got)
	}
}
