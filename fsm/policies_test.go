package fsm_test

import (
	"strings"
	"testing"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/feature"
	"github.com/steppe-project/steppe/model/mesh"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/tenancy"
)

func onlyFrom(job string) model.NetworkPolicy {
	return model.NetworkPolicy{Inbound: &model.NetworkRules{Allow: []*model.NetworkRule{{Job: job}}}}
}

func putPolicy(namespace, name, from string) fsm.Body {
	return &fsm.PutNetworkPolicy{Policy: policy.Policy{Namespace: namespace, Name: name, Rules: onlyFrom(from)}}
}

func closeNamespace(name string, closed bool) fsm.Body {
	return &fsm.UpsertNamespace{Namespace: &tenancy.Namespace{Name: name, Closed: closed}}
}

func guardedJob(id, from string) *model.Job {
	job := testJob(id, 1)
	job.TaskGroups[0].Name = "g"
	job.TaskGroups[0].NetworkPolicy = new(onlyFrom(from))
	return job
}

func (d draw) guarding() fsm.Body {
	return []fsm.Body{
		putPolicy(d.namespace(), d.of("a", "b"), d.job()),
		&fsm.DeleteNetworkPolicy{Namespace: d.namespace(), Name: d.of("a", "b", policy.ClosedName)},
		closeNamespace(d.namespace(), d.yes()),
		&fsm.RegisterJob{Job: guardedJob(d.job(), d.job())},
	}[d.count(3)]
}

func policyMachine(t *testing.T) *machine {
	m := newMachine(t)
	m.must(&fsm.FeatureLevel{Level: levelPolicies}, setMesh(mesh.On, mesh.DefaultRange))
	return m
}

// expectPolicies applies commands, and compares the policies, each written as KEY<JOB.
func (m *machine) expectPolicies(t *testing.T, want string, bodies ...fsm.Body) {
	t.Helper()
	m.must(bodies...)
	var got []string
	for p := range m.snap().NetworkPolicies(state.Range{}) {
		got = append(got, p.Key()+"<"+p.Rules.Inbound.Allow[0].Job)
	}
	if strings.Join(got, " ") != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func (m *machine) expectRefused(t *testing.T, want string, body fsm.Body) {
	t.Helper()
	if err := m.apply(body)[0].Err; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want %q", err, want)
	}
}

func TestPoliciesFollowTheirJob(t *testing.T) {
	m := policyMachine(t)
	m.expectPolicies(t, "default/job/db/g<web", &fsm.RegisterJob{Job: guardedJob("db", "web")})
	m.expectPolicies(t, "default/job/db/g<api", &fsm.RegisterJob{Job: guardedJob("db", "api")})
	m.expectPolicies(t, "", &fsm.RegisterJob{Job: testJob("db", 1)})
	m.expectPolicies(t, "default/job/db/g<web", &fsm.RevertJob{Namespace: "default", ID: "db", Version: 0})
	m.expectRefused(t, "belongs to job", &fsm.DeleteNetworkPolicy{Namespace: "default", Name: "job/db/g"})
	m.expectRefused(t, "belongs to job", &fsm.PutNetworkPolicy{Policy: *m.snap().NetworkPolicy("default", "job/db/g")})
	m.expectRefused(t, "not a name", putPolicy("default", "job/db/g", "any"))
	m.expectPolicies(t, "default/job/db/g<web", &fsm.DeregisterJob{Namespace: "default", ID: "db"})
	m.expectPolicies(t, "", &fsm.Collect{Jobs: []model.NamespacedID{{Namespace: "default", ID: "db"}}})
}

func TestAParentsPolicyOutlivesItWhileItHasChildren(t *testing.T) {
	m := policyMachine(t)
	parent := guardedJob("p", "web")
	parent.Type = model.JobTypeBatch
	parent.ParameterizedJob = &model.ParameterizedJobConfig{}
	dispatch := func(id string) fsm.Body {
		return &fsm.DispatchJob{Namespace: "default", ParentID: "p", ID: id, Eval: testEval("of "+id, id)}
	}
	purge := func(id string) fsm.Body { return &fsm.DeregisterJob{Namespace: "default", ID: id, Purge: true} }
	m.expectPolicies(t, "default/job/p/g<web", &fsm.RegisterJob{Job: parent}, dispatch("p/1"), dispatch("p/2"))
	m.expectPolicies(t, "default/job/p/g<web", purge("p"), purge("p/1"))
	m.expectPolicies(t, "", purge("p/2"))
}

// placeGuarded puts an allocation of a job's group g on a node, and returns the command that ends it.
func (m *machine) placeGuarded(id, job string) (end fsm.Body) {
	group := &model.PlanGroup{TaskGroup: "g", Resources: &model.AllocatedResources{}, Placements: []*model.Placement{{ID: id, NodeID: testNode(1).ID}}}
	m.must(&fsm.RegisterNode{Node: testNode(1)}, &fsm.UpsertEvals{Evals: []*model.Evaluation{testEval("e"+id, job)}})
	m.must(&fsm.ApplyPlan{Plan: &model.Plan{EvalID: "e" + id, Namespace: "default", JobID: job,
		JobVersion: m.snap().Job("default", job).Version, Groups: []*model.PlanGroup{group}}})
	return &fsm.UpdateAllocs{Updates: []*model.AllocUpdate{{ID: id, ClientStatus: model.ClientComplete}}}
}

func TestAPolicyStaysWhileItsInstancesShutDown(t *testing.T) {
	const kept = "default/job/db/g<web"
	purge := func(id string) fsm.Body { return &fsm.DeregisterJob{Namespace: "default", ID: id, Purge: true} }
	for name, gone := range map[string]fsm.Body{"purged job": purge("db"), "removed group": &fsm.RegisterJob{Job: testJob("db", 1)}} {
		t.Run(name, func(t *testing.T) {
			m := policyMachine(t)
			m.must(&fsm.RegisterJob{Job: guardedJob("db", "web")})
			m.expectPolicies(t, kept, m.placeGuarded("a0", "db"))
			first, second := m.placeGuarded("a1", "db"), m.placeGuarded("a2", "db")
			m.expectPolicies(t, kept, gone, first)
			m.restored().expectPolicies(t, "", &fsm.DeleteNetworkPolicy{Namespace: "default", Name: "job/db/g"})
			m.expectPolicies(t, "", second)
		})
	}
	t.Run("removed block", func(t *testing.T) {
		m, job := policyMachine(t), guardedJob("db", "web")
		m.must(&fsm.RegisterJob{Job: job})
		m.placeGuarded("a1", "db")
		job.TaskGroups[0].NetworkPolicy = nil
		m.expectPolicies(t, "", &fsm.RegisterJob{Job: job})
	})
	t.Run("a policy that is deleted after its job", func(t *testing.T) {
		m, job := policyMachine(t), guardedJob("db", "web")
		job.TaskGroups[0].NetworkPolicy = nil
		own := policy.Policy{Namespace: "default", Name: "compose.db", Subject: policy.Subject{Job: "db"}, Rules: onlyFrom("web")}
		remove := &fsm.DeleteNetworkPolicy{Namespace: "default", Name: own.Name}
		m.must(&fsm.RegisterJob{Job: job})
		end := m.placeGuarded("a1", "db")
		m.expectPolicies(t, "", &fsm.PutNetworkPolicy{Policy: own}, remove)
		m.expectPolicies(t, kept, &fsm.PutNetworkPolicy{Policy: own}, purge("db"), remove)
		m.expectPolicies(t, "", end)
	})
	t.Run("purged child", func(t *testing.T) {
		m, parent := policyMachine(t), guardedJob("p", "web")
		parent.Type = model.JobTypeBatch
		parent.ParameterizedJob = &model.ParameterizedJobConfig{}
		m.must(&fsm.RegisterJob{Job: parent}, &fsm.DispatchJob{Namespace: "default", ParentID: "p", ID: "p/1", Eval: testEval("e", "p/1")})
		end := m.placeGuarded("a1", "p/1")
		m.expectPolicies(t, "default/job/p/1/g<web", purge("p/1"), purge("p"))
		m.expectPolicies(t, "", end)
	})
}

// deployWithAutoRevert registers a job, and starts its deployment under the given ID.
func (m *machine) deployWithAutoRevert(id string, job *model.Job) {
	m.must(&fsm.RegisterJob{Job: job, Eval: testEval(id, job.ID)})
	job = m.snap().Job("default", job.ID)
	d := &model.Deployment{
		ID: id, Namespace: "default", JobID: job.ID, JobVersion: job.Version, JobCreateIndex: job.CreateIndex, Status: model.DeploymentRunning,
		TaskGroups: map[string]*model.DeploymentState{"g": {AutoRevert: true}},
	}
	m.must(&fsm.ApplyPlan{Plan: &model.Plan{EvalID: id, Namespace: "default", JobID: job.ID, JobVersion: job.Version, Deployment: d}})
}

func TestNoRollbackToAPolicyWhileTheNetworkIsOff(t *testing.T) {
	m := policyMachine(t)
	for _, status := range []string{model.DeploymentSuccessful, model.DeploymentFailed} {
		job := guardedJob("db", "web")
		job.TaskGroups[0].Update = &model.UpdateStrategy{MaxParallel: 1, AutoRevert: true}
		if status == model.DeploymentFailed {
			job.TaskGroups[0].NetworkPolicy = nil
		}
		m.deployWithAutoRevert(status, job)
		if status == model.DeploymentFailed {
			m.must(setMesh(mesh.Off, mesh.DefaultRange))
		}
		m.must(&fsm.DeploymentStatus{ID: status, Status: status, RevertID: "back"})
	}
	if got := m.snap().Deployment(model.DeploymentFailed).StatusDescription; m.snap().HasNetworkPolicies() ||
		!strings.Contains(got, "does not go back to version 0: a network_policy block needs") {
		t.Error(got)
	}
}

func TestAddressesOfTasksNeedTheLevel(t *testing.T) {
	for level, want := range map[feature.Level]int{levelMesh: 0, levelPolicies: 2} {
		m, job := newMachine(t), testJob("db", 1)
		job.TaskGroups[0].Name = "g"
		m.must(&fsm.FeatureLevel{Level: level}, &fsm.RegisterJob{Job: job})
		m.placeGuarded("a1", "db")
		status := &model.AllocNetworkStatus{Addresses: []string{"10.208.0.2", "10.208.0.3"}}
		m.must(&fsm.UpdateAllocs{Updates: []*model.AllocUpdate{{ID: "a1", ClientStatus: model.ClientRunning, NetworkStatus: status}}})
		if got := m.snap().Alloc("a1").NetworkStatus; len(got.Addresses) != want {
			t.Errorf("level %d: %+v", level, got)
		}
	}
}

func TestUnchangedPoliciesAreNotWritten(t *testing.T) {
	m := policyMachine(t)
	job := guardedJob("db", "web")
	m.must(putPolicy("default", "p", "web"), closeNamespace("default", true), &fsm.RegisterJob{Job: job})
	m = m.restored()
	index := m.snap().TableIndex(state.TableNetworkPolicies)
	job.TaskGroups[0].Count++
	m.must(putPolicy("default", "p", "web"), closeNamespace("default", true), &fsm.RegisterJob{Job: job})
	m.expectRefused(t, "does not exist", &fsm.UpsertNamespace{Namespace: &tenancy.Namespace{Name: "default", Quota: "none"}})
	if now := m.snap().TableIndex(state.TableNetworkPolicies); now != index || index == 0 {
		t.Errorf("the table's index went from %d to %d", index, now)
	}
}

func TestPoliciesOfANamespace(t *testing.T) {
	m := policyMachine(t)
	m.expectRefused(t, "nonexistent namespace", putPolicy("team", "p", "web"))
	m.expectPolicies(t, "team/namespace/closed<* team/p<web", closeNamespace("team", true), putPolicy("team", "p", "web"))
	m.expectRefused(t, "-closed", &fsm.DeleteNetworkPolicy{Namespace: "team", Name: policy.ClosedName})
	m.expectRefused(t, `network policies, such as "p"`, &fsm.DeleteNamespace{Name: "team"})
	m.expectPolicies(t, "team/namespace/closed<*", &fsm.DeleteNetworkPolicy{Namespace: "team", Name: "p"})
	m.expectPolicies(t, "", closeNamespace("team", false))
	m.expectPolicies(t, "", closeNamespace("team", true), &fsm.DeleteNamespace{Name: "team"})
}

func TestPoliciesNeedTheLevelAndTheNetwork(t *testing.T) {
	m := newMachine(t)
	bodies := []fsm.Body{putPolicy("default", "p", "web"), closeNamespace("team", true), &fsm.RegisterJob{Job: guardedJob("db", "web")}}
	for _, step := range []struct {
		first fsm.Body
		want  string
	}{
		{&fsm.FeatureLevel{Level: levelPolicies}, "run steppe network enable"},
		{setMesh(mesh.Trial, mesh.DefaultRange), "run steppe network enable"},
	} {
		m.must(step.first)
		for _, body := range bodies {
			m.expectRefused(t, step.want, body)
		}
	}
	m.must(setMesh(mesh.On, mesh.DefaultRange), bodies[0])
	m.expectRefused(t, "stays on", setMesh(mesh.Off, mesh.DefaultRange))
	m.expectRefused(t, "stays on", setMesh(mesh.Trial, mesh.DefaultRange))
}

func TestAPreviewWithALoginStaysClosed(t *testing.T) {
	m := policyMachine(t)
	m.must(&fsm.FeatureLevel{Level: levelPostgres})
	ns := repos.NamespaceBelow(&tenancy.Namespace{}, "preview-fix--shop", "", map[string]string{repos.MetaPreview: "default/shop", repos.MetaLogin: "on"})
	m.must(&fsm.UpsertNamespace{Namespace: ns})
	m.must(putPolicy(ns.Name, "peers", "worker"))
	m.expectRefused(t, "stays closed", closeNamespace(ns.Name, false))
	for _, rule := range []*model.NetworkRule{{CIDR: "192.0.2.0/24"}, {Ports: []string{"80"}}} {
		open := model.NetworkPolicy{Inbound: &model.NetworkRules{Allow: []*model.NetworkRule{rule}}}
		m.expectRefused(t, "stays closed", &fsm.PutNetworkPolicy{Policy: policy.Policy{Namespace: ns.Name, Name: "open", Rules: open}})
	}
}
