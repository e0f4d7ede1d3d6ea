package fsm_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/feature"
	"github.com/steppe-project/steppe/model/images"
	"github.com/steppe-project/steppe/model/tenancy"
	"github.com/steppe-project/steppe/model/trash"
)

// eachRule has one namespace for each rule that a rogue job breaks.
var eachRule = map[string]tenancy.Namespace{
	"no_root":          {Capabilities: &tenancy.Capabilities{NoRoot: true}},
	"registries":       {Capabilities: &tenancy.Capabilities{Registries: []string{"good.example"}}},
	"route_hosts":      {Capabilities: &tenancy.Capabilities{RouteHosts: []string{"good.example"}}},
	"outside_backends": {Capabilities: &tenancy.Capabilities{OutsideBackends: []string{"good.example"}}},
	"signed_images":    {Capabilities: &tenancy.Capabilities{SignedImages: &tenancy.SignedImages{TrustBuilds: true}}},
	"user_namespaces":  {Capabilities: &tenancy.Capabilities{UserNamespaces: true}},
	"drivers":          {Capabilities: &tenancy.Capabilities{DisabledTaskDrivers: []string{"raw_exec"}}},
	"pod security":     {Meta: map[string]string{tenancy.PodSecurityEnforce: "baseline"}},
}

func obedientJob(id, version string) *model.Job {
	job := testJob(id, 2)
	g := job.TaskGroups[0]
	g.Tasks = []*model.Task{{Name: "app", Driver: "docker", User: "1000", Config: map[string]any{"image": "good.example/app:" + version}}}
	g.Scaling = &model.ScalingPolicy{Enabled: true, Max: 9}
	return job
}

func rogueJob(id string) *model.Job {
	job := obedientJob(id, "0")
	g := job.TaskGroups[0]
	g.Tasks[0].Config["image"] = "evil.example/app"
	g.Tasks = append(g.Tasks, &model.Task{Name: "rogue", Driver: "raw_exec", User: "root"})
	g.Services = []*model.Service{{Name: id, Address: "evil.example", Routes: []*model.Route{{Hosts: []string{id + ".evil.example"}}}}}
	return job
}

// withRoguePast returns a machine whose jobs obey every rule, and whose history and trash have jobs that break them all.
func withRoguePast(t *testing.T) *machine {
	m := newMachine(t)
	m.must(&fsm.FeatureLevel{Level: feature.Newest}, &fsm.RegisterNode{Node: testNode(1)})
	cron, called := obedientJob("cron", "1"), obedientJob("called", "1")
	cron.Type, cron.Periodic = model.JobTypeBatch, &model.PeriodicConfig{Enabled: true, Spec: "* * * * *"}
	called.Type, called.ParameterizedJob = model.JobTypeBatch, &model.ParameterizedJobConfig{}
	for _, job := range []*model.Job{rogueJob("web"), obedientJob("web", "1"), obedientJob("web", "2"), cron, called, rogueJob("gone")} {
		m.must(&fsm.RegisterJob{Job: job})
	}
	m.must(&fsm.JobStability{Namespace: "default", ID: "web", Stable: true}, &fsm.DeregisterJob{Namespace: "default", ID: "gone", Purge: true})
	web := m.snap().Job("default", "web")
	m.index++
	x := m.Store().Begin(m.index)
	x.Put(&model.Deployment{
		ID: "rollout", Namespace: "default", JobID: "web", JobVersion: web.Version, JobCreateIndex: web.CreateIndex, JobModifyIndex: web.JobModifyIndex,
		JobSpecModifyIndex: web.JobModifyIndex, Status: model.DeploymentRunning, TaskGroups: map[string]*model.DeploymentState{"web": {AutoRevert: true}},
	})
	x.Publish()
	return m
}

// filler gives the fields of any command values that mean something in the state of withRoguePast.
type filler struct {
	*rand.Rand
	snap *state.Snapshot
	// steps are the kinds of commands for those that carry others.
	steps []fsm.Kind
}

func oneOf[T any](f filler, values ...T) T { return values[f.IntN(len(values))] }

func (f filler) command(kind fsm.Kind, depth int) fsm.Body {
	body := fsm.BlankCommands()[kind]
	f.fill(reflect.ValueOf(body).Elem(), "", depth)
	return body
}

func (f filler) fill(v reflect.Value, field string, depth int) {
	var known any
	switch v.Interface().(type) {
	case *model.Job:
		known = rogueJob(oneOf(f, "web", "gone", "new"))
	case *model.Evaluation:
		known = testEval("e", oneOf(f, "web", "gone"))
	case trash.Item:
		known = *slices.Collect(f.snap.Trash("default"))[0]
	case []fsm.Step:
		if depth < 2 {
			known, _ = fsm.Steps([]fsm.Body{f.command(oneOf(f, f.steps...), depth+1)})
		}
	case string:
		known = f.text(field)
	case bool:
		known = f.IntN(3) == 0
	}
	switch {
	case known != nil:
		v.Set(reflect.ValueOf(known))
	case v.CanInt() && field != "Slot":
		v.SetInt(int64(f.IntN(4)))
	case v.CanUint() && !strings.HasSuffix(field, "Index"):
		v.SetUint(uint64(f.IntN(2)))
	case depth > 3:
	case v.Kind() == reflect.Pointer && (field == "" || f.IntN(2) == 0): // a list has no nil
		v.Set(reflect.New(v.Type().Elem()))
		f.fill(v.Elem(), field, depth+1)
	case v.Kind() == reflect.Slice && f.IntN(6) == 0:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		f.fill(v.Index(0), "", depth)
	case v.Kind() == reflect.Struct:
		for i := range v.NumField() {
			if v.Field(i).CanSet() {
				f.fill(v.Field(i), v.Type().Field(i).Name, depth+1)
			}
		}
	}
}

func (f filler) text(field string) string {
	switch {
	case field == "Namespace":
		return "default"
	case field == "Status":
		return model.DeploymentFailed
	case field == "App" || field == "Name":
		return "app"
	case field == "Group":
		return "web"
	case field == "ParentID":
		return oneOf(f, "cron", "called")
	case field == "ID" || field == "JobID":
		return oneOf(f, "web", "rollout", "child")
	case strings.HasSuffix(field, "ID"):
		return "fresh"
	}
	return ""
}

// jobWriters returns the commands whose apply can reach a function that writes a job's specification.
func jobWriters(t *testing.T) (names []string) {
	calls := map[string][]string{}
	files, _ := filepath.Glob("*.go")
	for _, name := range slices.DeleteFunc(files, regexp.MustCompile(`_(test|gen)\.go$|^rewind`).MatchString) { // a restore is no command
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		for _, decl := range file.Decls {
			fn, ok := decl.(*ast.FuncDecl)
			if !ok {
				continue
			}
			caller := fn.Name.Name
			if star, ok := receiverOf(fn).(*ast.StarExpr); ok && caller == "apply" {
				caller = "*fsm." + star.X.(*ast.Ident).Name
			}
			for n := range ast.Preorder(fn) {
				if method, ok := n.(*ast.SelectorExpr); ok {
					calls[caller] = append(calls[caller], method.Sel.Name)
				}
			}
		}
	}
	writers := map[string]bool{"putJob": true, "step": true} // step applies any command
	for range calls {
		for caller, callees := range calls {
			writers[caller] = writers[caller] || slices.ContainsFunc(callees, func(callee string) bool { return writers[callee] })
		}
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(writers)), func(name string) bool { return !writers[name] || name[0] != '*' })
}

func receiverOf(fn *ast.FuncDecl) ast.Expr {
	if fn.Recv == nil {
		return nil
	}
	return fn.Recv.List[0].Type
}

// jobsAfter applies a command to a fork. It reports whether that has written a version of a job, and whether a job is rogue then.
func (m *machine) jobsAfter(body fsm.Body, rule string) (wrote, rogue bool) {
	fork := m.forked()
	fork.apply(body)
	for job := range fork.snap().Jobs(state.Range{}) {
		wrote = wrote || job.JobModifyIndex > m.index
		harmless := rule == "route_hosts" && !job.TaskGroups[0].HasRoutes() // a revert of only the code leaves the hosts behind
		rogue = rogue || len(job.TaskGroups[0].Tasks) > 1 && !harmless
	}
	return wrote, rogue
}

// TestNoCommandGetsPastARule fills every kind of command at random. Whatever brings a rogue job into a namespace without rules must
// fail to do so under each rule.
func TestNoCommandGetsPastARule(t *testing.T) {
	free, guarded := withRoguePast(t), map[string]*machine{}
	for rule, ns := range eachRule {
		ns.Name, guarded[rule] = "default", free.forked()
		guarded[rule].must(&fsm.UpsertNamespace{Namespace: &ns})
	}
	all, writers := fsm.BlankCommands(), jobWriters(t)
	f := filler{Rand: rand.New(rand.NewPCG(1, 2)), snap: free.snap()}
	kinds := slices.Sorted(maps.Keys(all))
	f.steps = slices.DeleteFunc(slices.Clone(kinds), func(k fsm.Kind) bool { return !slices.Contains(writers, reflect.TypeOf(all[k]).String()) })
	offenders := map[string]bool{}
	known := []string{"*fsm.RegisterJob", "*fsm.RevertJob", "*fsm.DeploymentStatus", "*fsm.Undelete", "*fsm.WriteObjects"}
	for _, kind := range kinds {
		name, tries, exercised := reflect.TypeOf(all[kind]).String(), 20, false
		if slices.Contains(writers, name) {
			tries = 400
		}
		// Each new field changes the random numbers, so a known way in gets as many tries as it needs.
		for try := 0; try < tries || slices.Contains(known, name) && !offenders[name] && try < 20*tries; try++ {
			body := f.command(kind, 0)
			wrote, rogue := free.jobsAfter(body, "")
			exercised, offenders[name] = exercised || wrote, offenders[name] || rogue
			for rule := range eachRule {
				if !rogue {
					break
				}
				if _, past := guarded[rule].jobsAfter(body, rule); past {
					t.Fatalf("%s gets past %s: %+v", name, rule, body)
				}
			}
		}
		if slices.Contains(writers, name) && !exercised {
			t.Errorf("%s can write a job, and never did: teach filler what its fields need", name)
		}
	}
	for _, name := range known {
		if !offenders[name] {
			t.Errorf("%s never brought in a rogue job, so the test proves nothing of it", name)
		}
	}
}

func TestFailedDeploymentEndsWithoutItsForbiddenTarget(t *testing.T) {
	m := withRoguePast(t)
	m.must(&fsm.UpsertNamespace{Namespace: &tenancy.Namespace{Name: "default", Capabilities: &tenancy.Capabilities{NoRoot: true}}})
	m.must(&fsm.DeploymentStatus{ID: "rollout", Status: model.DeploymentFailed, RevertID: "back"})
	if d := m.snap().Deployment("rollout"); d.Active() || !strings.Contains(d.StatusDescription, "no_root") {
		t.Errorf("the deployment is %s: %s", d.Status, d.StatusDescription)
	}
}

func TestOlderJobRunsOnUnderANewRule(t *testing.T) {
	m := withRoguePast(t)
	cron := rogueJob("cron")
	cron.Type, cron.Periodic = model.JobTypeBatch, &model.PeriodicConfig{Enabled: true, Spec: "* * * * *"}
	cron.TaskGroups[0].Services = nil
	m.must(&fsm.RegisterJob{Job: rogueJob("old")}, &fsm.RegisterJob{Job: cron})
	m.must(&fsm.UpsertNamespace{Namespace: &tenancy.Namespace{Name: "default", Capabilities: &tenancy.Capabilities{NoRoot: true}}})
	m.must(&fsm.ScaleJob{Namespace: "default", ID: "old", Group: "web", Count: 5})
	m.must(&fsm.DeregisterJob{Namespace: "default", ID: "old"})
	m.must(&fsm.RegisterJob{Job: rogueJob("old")})
	m.must(&fsm.LaunchJob{Namespace: "default", ParentID: "cron", ID: "cron/1", Eval: testEval("e", "")})
	changed := rogueJob("old")
	changed.TaskGroups[0].Tasks[1].Env = map[string]string{"A": "1"}
	m.expectRefused(t, "no_root", &fsm.RegisterJob{Job: changed})
}

func TestDigestOfALoadedImageNeedsAnAllowedName(t *testing.T) {
	m := newMachine(t)
	ns := eachRule["registries"]
	ns.Name = "default"
	m.must(&fsm.FeatureLevel{Level: feature.Newest}, &fsm.UpsertNamespace{Namespace: &ns})
	for i, name := range []string{"evil.example/app:1", "good.example/app:1"} {
		digest := "sha256:" + strings.Repeat("ab"[i:i+1], 64)
		m.index++
		x := m.Store().Begin(m.index)
		x.Put(&images.Image{Digest: digest, Names: []images.Name{{Ref: name}}})
		x.Publish()
		if err := m.apply(&fsm.RegisterJob{Job: obedientJob("web", "1@"+digest)})[0].Err; (err == nil) != (i == 1) {
			t.Errorf("loaded as %s: %v", name, err)
		}
	}
}
