package view

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/agent/kubeapi/table"
	"github.com/steppe-project/steppe/agent/server/memlog"
	"github.com/steppe-project/steppe/agent/server/schedule/fleet"
	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/api/convert/kubernetes"
	"github.com/steppe-project/steppe/api/jobspec"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/sched"
)

const home = model.DefaultNamespace

// stage is a cluster with the real state machine, converter and scheduler. The test plays the nodes.
type stage struct {
	*memlog.Log
	t     testing.TB
	fleet *fleet.View
	now   time.Time
	ids   int
	// files has the job file that each job was last written from.
	files map[string]string
	// entered, if set, is called after each log entry.
	entered func()
}

func newStage(t testing.TB, nodes int) *stage {
	s := &stage{Log: memlog.New(), t: t, now: time.Unix(1_700_000_000, 0), files: map[string]string{}}
	s.Now = func() time.Time { return s.now }
	s.fleet = fleet.New(s.Store)
	t.Cleanup(s.fleet.Close)
	s.do(&fsm.UseVariableKey{ID: "key"})
	s.do(&fsm.SettleAddresses{Range: model.DefaultServiceRange})
	for i := range nodes {
		s.addNode(s.id(), fmt.Sprint("n", i), fmt.Sprint("10.0.0.", i+1))
	}
	return s
}

func (s *stage) id() string {
	s.ids++
	return uuid.NewSHA1(uuid.Nil, fmt.Append(nil, s.ids)).String()
}

func (s *stage) snap() *state.Snapshot { return s.Store.Snapshot() }

func (s *stage) command(body fsm.Body) fsm.Command {
	cmd, err := fsm.NewCommand(body)
	s.check(err)
	return cmd
}

func (s *stage) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// try writes one entry, a second after the last.
func (s *stage) try(body fsm.Body) error {
	s.now = s.now.Add(time.Second)
	out, err := s.Propose(s.t.Context(), s.command(body))
	s.check(err)
	if s.entered != nil {
		s.entered()
	}
	return out[0].Err
}

func (s *stage) do(body fsm.Body) {
	s.t.Helper()
	s.check(s.try(body))
}

func (s *stage) addNode(id, name, address string) {
	s.do(&fsm.RegisterNode{Node: &model.Node{
		ID: id, Name: name, Datacenter: "dc1", Status: model.NodeStatusReady, HTTPAddr: address + ":4646",
		Meta: map[string]string{"disk": "ssd", "note": "no label"},
		Attributes: map[string]string{
			"kernel.name": "linux", "cpu.arch": "amd64", "driver.docker": "1",
			model.AttrNetwork: "1", model.AttrVolumesDir: "/volumes",
		},
		Drivers: map[string]*model.DriverInfo{"docker": {Detected: true, Healthy: true}},
		NodeResources: &model.NodeResources{
			Cpu: model.NodeCpuResources{CpuShares: 4000}, Memory: model.NodeMemoryResources{MemoryMB: 8192}, Disk: model.NodeDiskResources{DiskMB: 100_000},
			NodeNetworks: []*model.NodeNetworkResource{
				{Mode: "host", Addresses: []model.NodeNetworkAddress{{Family: "ipv4", Alias: "default", Address: address}}}, {Mode: "bridge"},
			},
		},
	}})
}

func (s *stage) eval(job *model.Job, trigger string) *model.Evaluation {
	return &model.Evaluation{
		ID: s.id(), Namespace: job.Namespace, JobID: job.ID, Type: job.Type, Priority: job.Priority, TriggeredBy: trigger, Status: model.EvalPending,
	}
}

// register returns the command that runs a job file.
func (s *stage) register(hcl string) *fsm.RegisterJob {
	file, err := jobspec.Parse("", []byte(hcl), jobspec.Options{})
	s.check(err)
	file.Job.Canonicalize()
	return &fsm.RegisterJob{Job: file.Job, Eval: s.eval(file.Job, model.TriggerJobRegister)}
}

// row returns the row that stores a manifest in place of the present one.
func (s *stage) row(manifest string) *kube.Object {
	var head struct {
		APIVersion, Kind string
		Metadata         struct{ Name string }
	}
	s.check(json.Unmarshal([]byte(manifest), &head))
	group, _, grouped := strings.Cut(head.APIVersion, "/")
	key := kube.Key{Namespace: home, Group: choose(grouped, group, ""), Kind: head.Kind, Name: head.Metadata.Name}
	if res := kinds.Lookup(key.Group, key.Kind); res != nil && !res.Namespaced {
		key.Namespace = ""
	}
	row, old := &kube.Object{Key: key, UID: s.id(), Manifest: []byte(manifest)}, s.snap().Object(key)
	s.check(row.Follow(old))
	if old != nil {
		row.ModifyIndex, row.Job = old.ModifyIndex, old.Job
	}
	return row
}

// store writes a row, and no job.
func (s *stage) store(row *kube.Object) { s.do(&fsm.WriteObjects{Put: []kube.Object{*row}}) }

// wait stores a workload whose job cannot be written yet.
func (s *stage) wait(manifest, why string) {
	row := s.row(manifest)
	row.Job, row.Waiting = row.Key.Name, why
	s.store(row)
}

// apply stores a manifest together with the jobs that it changes.
func (s *stage) apply(manifest string) {
	s.t.Helper()
	row := s.row(manifest)
	sources := []convert.Source{{Name: "new", Data: row.Manifest}}
	for o := range s.snap().ObjectsIn(home) {
		if o.Key != row.Key && o.Key.Converted() && o.Waiting == "" {
			sources = append(sources, convert.Source{Name: o.Key.String(), Data: o.Manifest})
		}
	}
	result, err := kubernetes.Convert(sources, convert.Options{})
	s.check(err)
	write := &fsm.WriteObjects{}
	for _, job := range result.Jobs {
		if job.From.File == "new" {
			row.Job = job.ID
		}
		if job.From.File == "new" || s.files[job.ID] != string(job.HCL) {
			s.files[job.ID] = string(job.HCL)
			cmd := s.command(s.register(string(job.HCL)))
			write.Steps = append(write.Steps, fsm.Step{Kind: uint16(cmd.Kind), Body: cmd.Body})
		}
	}
	write.Put = []kube.Object{*row}
	s.do(write)
}

func (s *stage) purge(id string) {
	if job := s.snap().Job(home, id); job != nil {
		s.do(&fsm.DeregisterJob{Namespace: home, ID: id, Purge: true, Eval: s.eval(job, model.TriggerJobDeregister)})
	}
}

func (s *stage) scale(id string, count int) {
	if job := s.snap().Job(home, id); job != nil {
		_ = s.try(&fsm.ScaleJob{Namespace: home, ID: id, Group: id, Count: count, Eval: s.eval(job, model.TriggerScaling), Event: &model.ScalingEvent{}})
	}
}

// schedule decides the evaluations that are due, and those that they cause.
func (s *stage) schedule() {
	for range 100 {
		e := seq.Find(s.snap().EvalsByStatus(model.EvalPending), func(e *model.Evaluation) bool { return !e.WaitUntil.After(s.now) })
		if e == nil {
			return
		}
		basis, err := s.fleet.At(s.t.Context(), 0)
		s.check(err)
		env := basis.Env(e, s.now)
		env.Seed = 1
		s.do(&fsm.ApplyPlan{Plan: sched.Process(basis, e, env).Plan})
	}
	s.t.Fatal("the scheduler does not come to rest")
}

// reconsider has the scheduler look at a job again, as the leader does after a node's report.
func (s *stage) reconsider(id, trigger string) {
	if job := s.snap().Job(home, id); job != nil && !job.IsTemplate() {
		s.do(&fsm.UpsertEvals{Evals: []*model.Evaluation{s.eval(job, trigger)}})
		s.schedule()
	}
}

// allocs returns those of a job that have not ended, by index and age.
func (s *stage) allocs(job string) []*model.Allocation {
	return slices.SortedFunc(seq.Filter(s.snap().AllocsByJob(home, job), func(a *model.Allocation) bool { return !a.ClientTerminal() }),
		func(a, b *model.Allocation) int {
			return 1000*(a.Index()-b.Index()) + int(a.CreateIndex) - int(b.CreateIndex)
		})
}

// report is what a node says of an allocation whose tasks all run and pass their checks. changes may alter it.
func (s *stage) report(a *model.Allocation, changes ...func(*model.AllocUpdate)) {
	up := &model.AllocUpdate{
		ID: a.ID, ClientStatus: model.ClientRunning, TaskStates: map[string]*model.TaskState{},
		NetworkStatus: &model.AllocNetworkStatus{Address: fmt.Sprintf("10.208.%d.%d", a.CreateIndex%256, a.Index()%256)},
	}
	started := time.Unix(0, a.CreateTime)
	g := a.Job.Group(a.TaskGroup)
	for _, task := range g.Tasks {
		up.TaskStates[task.Name] = &model.TaskState{
			State: model.TaskRunning, StartedAt: started, Events: []*model.TaskEvent{{Type: model.EventStarted, Time: a.CreateTime, DisplayMessage: "started"}},
		}
	}
	for _, block := range g.EachService {
		service := &model.AllocService{ID: block.PortLabel, Name: block.Name, Status: model.CheckPassing}
		for _, c := range block.Checks {
			service.Checks = append(service.Checks, &model.CheckState{Name: c.Name, Status: model.CheckPassing, Since: a.CreateTime})
		}
		up.Services = append(up.Services, service)
	}
	for _, change := range changes {
		change(up)
	}
	if up.DeploymentStatus != nil {
		up.DeploymentStatus.Timestamp, up.DeploymentStatus.ModifyIndex = s.now, s.snap().Index()
	}
	write := &fsm.UpdateAllocs{Updates: []*model.AllocUpdate{up}}
	if up.ClientStatus == model.ClientFailed {
		write.Evals = []*model.Evaluation{s.eval(a.Job, model.TriggerRetryFailed)}
	}
	s.do(write)
}

func judged(healthy bool) func(*model.AllocUpdate) {
	return func(up *model.AllocUpdate) { up.DeploymentStatus = &model.AllocDeploymentStatus{Healthy: &healthy} }
}

func checks(status string) func(*model.AllocUpdate) {
	return func(up *model.AllocUpdate) {
		for _, s := range up.Services {
			for _, c := range s.Checks {
				s.Status, c.Status, c.Output = status, status, "refused"
			}
		}
	}
}

// ended lets all tasks exit for good.
func ended(code int) func(*model.AllocUpdate) {
	return func(up *model.AllocUpdate) {
		up.ClientStatus = choose(code == 0, model.ClientComplete, model.ClientFailed)
		for _, st := range up.TaskStates {
			st.State, st.Failed, st.FinishedAt = model.TaskDead, code != 0, st.StartedAt.Add(time.Minute)
			st.Events = append(st.Events, &model.TaskEvent{Type: model.EventTerminated, ExitCode: code, Time: st.FinishedAt.UnixNano()})
		}
	}
}

// killed is the end of tasks that were told to stop.
func killed(up *model.AllocUpdate) {
	for _, st := range up.TaskStates {
		st.Events = append(st.Events, &model.TaskEvent{Type: model.EventKilling})
	}
	ended(0)(up)
}

// step lets the nodes catch up with a job, and the scheduler with them.
func (s *stage) step(job string) {
	s.schedule()
	for _, a := range s.allocs(job) {
		s.report(a, choose(a.ServerTerminal(), killed, judged(true)))
	}
	for d := range s.snap().DeploymentsByJob(home, job) {
		if d.Active() && len(d.UnpromotedGroups()) > 0 {
			_ = s.try(&fsm.PromoteDeployment{ID: d.ID}) // it fails until the canaries are healthy
		}
	}
	s.reconsider(job, model.TriggerDeployment)
}

// settle goes on until a job runs as it should.
func (s *stage) settle(job string) {
	for range 8 {
		s.step(job)
	}
}

func (s *stage) putVariable(path string, items map[string]string) {
	data, err := json.Marshal(items)
	s.check(err)
	s.do(&fsm.PutVariable{Namespace: home, Path: path, KeyID: "key", Data: data})
}

func (s *stage) config() Config {
	return Config{
		Open: func(sealed *model.SealedVariable) (*model.Variable, error) {
			v := sealed.Variable
			return &v, json.Unmarshal(sealed.Data, &v.Items)
		},
		OpenText: func(owner, text string) (string, error) { return text + " of " + owner, nil },
	}
}

func (s *stage) reader() *Reader { return s.config().At(s.snap()) }

func resourceOf(kind string) *kinds.Resource {
	return seq.Find(slices.Values(kinds.Builtin()), func(r *kinds.Resource) bool { return r.Kind == kind })
}

// get returns an object of the default namespace, or nil.
func get[T kinds.Object](s *stage, kind, name string) T {
	s.t.Helper()
	o, err := s.reader().Get(resourceOf(kind), Name{home, name})
	s.check(err)
	typed, _ := o.(T)
	return typed
}

// list returns the objects that match a field selector.
func list[T kinds.Object](s *stage, kind, selector string) (out []T) {
	s.t.Helper()
	res, q := resourceOf(kind), Query{Fields: fields.ParseSelectorOrDie(selector)}
	all, err := s.reader().List(res, q)
	s.check(err)
	for _, o := range all {
		if q.Fields.Matches(Fields(res, o)) {
			out = append(out, o.(T))
		}
	}
	return out
}

func (s *stage) pods() []*corev1.Pod { return list[*corev1.Pod](s, "Pod", "") }

func namesOf[T kinds.Object](objects []T) string {
	return strings.Join(seq.Map(objects, func(o T) string { return o.GetName() }), " ")
}

// want compares values by their printed form.
func (s *stage) want(what string, got any, want string) {
	s.t.Helper()
	if text := fmt.Sprint(got); text != want {
		s.t.Errorf("%s: got %s, want %s", what, text, want)
	}
}

func sortedKeys(m map[string]string) []string { return slices.Sorted(maps.Keys(m)) }

// podSpec has one container with a port and a readiness probe.
func podSpec(image, more string) string {
	return fmt.Sprintf(`{%s"containers":[{"name":"main","image":%q,"ports":[{"name":"http",`+
		`"containerPort":8080}],"readinessProbe":{"tcpSocket":{"port":8080}}}]}`, more, image)
}

// app returns a workload of the group apps. more are further fields of its spec, each with a comma.
func app(kind, name, image, more string) string {
	return fmt.Sprintf(`{"apiVersion":"apps/v1","kind":%q,"metadata":{"name":%q,"annotations":{"owner":"us","kubernetes.io/change-cause":%q}},"spec":{%s`+
		`"selector":{"matchLabels":{"app":%[2]q}},"template":{"metadata":{"labels":{"app":%[2]q}},"spec":%[5]s}}}`, kind, name, image, more, podSpec(image, ""))
}

func object(apiVersion, kind, name, spec string) string {
	return fmt.Sprintf(`{"apiVersion":%q,"kind":%q,"metadata":{"name":%q},"spec":%s}`, apiVersion, kind, name, spec)
}

func jobSpec(more string) string {
	return `{` + more + `"template":{"spec":{"restartPolicy":"Never","containers":[{"name":"main","image":"busybox:1"}]}}}`
}

func service(name, more string) string {
	return object("v1", "Service", name, fmt.Sprintf(`{%s"selector":{"app":%q},"ports":[{"name":"web","port":80,"targetPort":"http"}]}`, more, name))
}

func cronJob(name string) string {
	return object("batch/v1", "CronJob", name, `{"schedule":"* * * * *","jobTemplate":{"spec":`+jobSpec("")+`}}`)
}

// launch starts a periodic job, and returns the launch's ID.
func (s *stage) launch(parent string) string {
	id := model.PeriodicID(parent, s.now.Unix())
	if job := s.snap().Job(home, parent); job != nil {
		_ = s.try(&fsm.LaunchJob{Namespace: home, ParentID: parent, ID: id, Eval: s.eval(job, model.TriggerPeriodicJob)})
	}
	return id
}

func tableOf(res *kinds.Resource, objects []kinds.Object, now time.Time) *metav1.Table {
	columns, cells := table.Of(res)
	t := &metav1.Table{ColumnDefinitions: columns}
	for _, o := range objects {
		t.Rows = append(t.Rows, metav1.TableRow{Cells: cells(o, now)})
	}
	return t
}
